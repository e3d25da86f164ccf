"""The responders that users configure: commands, commands in a container or pod, and webhooks.

`from_config` builds them with the library in `evictd.responder`, and `in_process_supervisor` runs
them beside the built-in responder.
"""
