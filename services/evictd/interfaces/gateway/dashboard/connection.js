// Show whether the page is up to date, and why not.

import { badge, note } from "./components.js";
import { h } from "./dom.js";
import { formatDay, formatSecond } from "./format.js";

const BADGES = {
  connecting: ["Connecting", "neutral"],
  live: ["Live", "good"],
  lost: ["Disconnected", "critical"],
  refused: ["Refused", "critical"],
  unauthorized: ["Signed out", "neutral"],
};

export function connectionBadge({ connection, brokerConnected }) {
  if (connection === "live" && !brokerConnected) return badge("No broker", "warning");
  return badge(...BADGES[connection]);
}

/** Return whether the data of the named node, or of the node table, may be out of date. */
export function isStale({ connection, nodes, node }, name) {
  if (connection !== "live") return !["unauthorized", "refused"].includes(connection);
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

/** Explain why the gateway refuses this page, which usually means a misconfigured reverse proxy. */
export function refusalExplanation({ refusedHeader, connectionError }) {
  const [title, remedy, example] = refusedHeader === "Host"
    ? ["This host name is not allowed", "Add the name to evictd's configuration, and restart the gateway:",
      `gateway:\n  allowedHosts: [${location.hostname}]`]
    : ["The reverse proxy changes the Host header", "Make the proxy pass the browser's host name and port. For nginx:",
      "proxy_set_header Host $http_host;"];
  return h("section", { class: "panel stack refusal" },
    h("h1", {}, title),
    h("p", {}, remedy),
    h("pre", {}, example),
    note(`The gateway answered: ${connectionError}.`),
  );
}
