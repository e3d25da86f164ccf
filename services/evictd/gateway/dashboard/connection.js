// Show whether the page is up to date, and ask for the token if the gateway requires one.

import { getToken } from "./api.js";
import { badge, note } from "./components.js";
import { h } from "./dom.js";
import { formatDay, formatSecond } from "./format.js";

const BADGES = {
  connecting: ["Connecting", "neutral"],
  live: ["Live", "good"],
  lost: ["Disconnected", "critical"],
  unauthorized: ["Signed out", "neutral"],
};

export function connectionBadge({ connection, brokerConnected }) {
  if (connection === "live" && !brokerConnected) return badge("No broker", "warning");
  return badge(...BADGES[connection]);
}

/** Return whether the data of the named node, or of the node table, may be out of date. */
export function isStale({ connection, nodes, node }, name) {
  if (connection !== "live") return connection !== "unauthorized";
  return nodes.get(name)?.health === "Unknown" || Boolean(node?.name === name && node.error);
}

export function connectionAlert({ connection, connectionError, brokerConnected, updated }, now) {
  if (connection === "lost") {
    return h("p", { class: "notice critical" },
      `No connection to the gateway${connectionError && ` (${connectionError})`}. `,
      updated && h("strong", {}, `Stale data. Last update: ${formatDay(updated, now)}, ${formatSecond(updated)}. `),
      "Reconnecting…",
    );
  }
  return connection === "live" && !brokerConnected && h("p", { class: "notice warning" },
    "The gateway has no connection to the MQTT broker, so this data may be stale.",
  );
}

export function signInForm() {
  return h("form", { class: "panel stack sign-in" },
    h("h1", {}, "Token required"),
    note("Enter the value of ", h("code", {}, "gateway.token"), ". It is kept until you close this tab."),
    getToken() && h("p", { class: "notice critical", role: "alert" }, "The token was not accepted."),
    h("input", {
      name: "token",
      type: "password",
      "aria-label": "Token",
      autocomplete: "current-password",
      pattern: "[ -~]+",
      title: "Printable ASCII characters",
      required: "",
    }),
    h("button", { type: "submit" }, "Sign in"),
  );
}
