"""The gateway presents the bus as a dashboard, an HTTP API and monitoring. It makes no decisions.

1. `cache` follows the retained messages. `node_history`, `signal_history` and `usage_recorder` keep
   the past, which the broker does not. `state` offers both to the other modules.
2. An HTTP request passes through `server`, `web_app` and `access` to a route in one of the `*_api`
   modules, which answers with one of the `models`. A write goes to the bus through `commands`.
3. `stream` sends changes to the JavaScript in `dashboard`. `metrics`, `home_assistant` and
   `notifications` present the same state to other systems.

A *route* (`routing`) describes an endpoint once, for validation, access control and `openapi`. A
*session* stands in for the token in a browser.

Read `service` first, then `state` and `read_api`.
"""
