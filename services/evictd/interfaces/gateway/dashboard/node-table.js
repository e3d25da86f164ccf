// List all nodes, a page at a time, starting with those that need attention.

import { age, badge, button, nodeLink, note, panel, placeholder, searchBox, table } from "./components.js";
import { h } from "./dom.js";
import { compareNames, formatCount } from "./format.js";
import { describeHealth, HEALTH_TONES, healthTone } from "./summary.js";

const PAGE_SIZE = 50;
const COLUMNS = {
  Node: null,
  Health: null,
  Mode: "number optional",
  Workloads: "number optional",
  Evicting: "number optional",
  Stopped: "number",
  Sampled: "number optional",
};

export function nodeTableLink(nodes) {
  const unhealthy = [...nodes.values()].filter((summary) => summary.displayedHealth !== "Healthy" && !summary.demo).length;
  return h("a", { class: "row", href: "#nodes" },
    formatCount(nodes.size, "node"), unhealthy > 0 && badge(`${unhealthy} not healthy`, "warning"),
  );
}

export function nodeTable({ nodes, localNode, nodeFilter, nodePage }, now) {
  const all = [...nodes.values()].sort(compareNodes);
  const heading = h("header", { class: "row" },
    h("h1", { tabindex: -1 }, "Nodes"),
    [...Map.groupBy(all, (summary) => summary.displayedHealth)].map(([headline, group]) =>
      badge(`${headline}: ${group.length}`, healthTone(group[0])),
    ),
  );
  if (all.length === 0) {
    return [heading, placeholder("No node has reported yet. Start one with ", h("code", {}, "evictd up"), ".")];
  }
  const query = nodeFilter.trim().toLowerCase();
  const matching = all.filter((summary) => `${summary.node} ${describeHealth(summary)}`.toLowerCase().includes(query));
  const lastPage = Math.ceil(matching.length / PAGE_SIZE) - 1;
  const page = Math.max(0, Math.min(nodePage, lastPage));
  const rows = matching
    .slice(page * PAGE_SIZE, (page + 1) * PAGE_SIZE)
    .map((summary) => nodeRow(summary, localNode, now));
  const controls = h("div", { class: "row" },
    searchBox("Filter by name or health", "filterNodes", nodeFilter),
    lastPage > 0 && h("div", { class: "row" },
      button("Previous", "showNodePage", page - 1, { "aria-disabled": String(page === 0) }),
      note(`Page ${page + 1} of ${lastPage + 1}`),
      button("Next", "showNodePage", page + 1, { "aria-disabled": String(page === lastPage) }),
    ),
  );
  return [heading, panel("All nodes", controls, rows.length > 0 ? table(COLUMNS, rows) : placeholder("No node matches."))];
}

function compareNodes(a, b) {
  return a.demo - b.demo
    || HEALTH_TONES.indexOf(healthTone(a)) - HEALTH_TONES.indexOf(healthTone(b))
    || compareNames(a.displayedHealth, b.displayedHealth)
    || compareNames(a.node, b.node);
}

function nodeRow(summary, localNode, now) {
  const { node, problems, message, outage, mode, demo, workloads, evictions, stopped, observed } = summary;
  const growing = problems.filter(({ code }) => code === "Growth").map(({ subject }) => subject);
  return {
    key: node,
    cells: [
      h("div", { class: "row" }, nodeLink(node), node === localNode && badge("local"), demo && badge("demo")),
      [badge(describeHealth(summary), healthTone(summary)), note(message || outage), growing.length > 0 && note(`Growing: ${growing.join(", ")}`)],
      mode ?? "–",
      workloads,
      evictions,
      stopped,
      observed ? age(observed, now) : "never",
    ],
  };
}
