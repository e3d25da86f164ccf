// Lay out the page of one node.

import { age, badge, button, nodeLink, placeholder } from "./components.js";
import { isStale } from "./connection.js";
import { diskBanner, diskPanel } from "./disk-usage.js";
import { getDiskIncident } from "./disks.js";
import { h } from "./dom.js";
import { runningPanel, stoppedPanel } from "./evictions.js";
import { forecastBanner } from "./forecasts.js";
import { formatCount } from "./format.js";
import { eventsPanel, historyPanel } from "./history.js";
import { resourcesPanel } from "./resources.js";
import { canWrite } from "./session.js";
import { signalsPanel } from "./signals.js";
import { healthTone, summaryPanels } from "./summary.js";
import { usagePanel } from "./usage.js";
import { workloadsPanel } from "./workloads.js";

const DEMO_NOTICE_MS = 3600e3;

function describeMode({ mode, configuredMode }) {
  return mode === configuredMode ? `${mode} mode` : `${configuredMode} mode, no candidates`;
}

function countApplications(summary, detail) {
  return detail ? detail.ranking.items.filter((row) => !row.partOfEvictd).length : summary.workloads;
}

/** Link to the latest eviction on a demo node, because the dashboard opens on the real host. */
function demoNotice(nodes, now) {
  const ageOf = ({ lastEviction }) => now - Date.parse(lastEviction.time);
  const [latest] = [...nodes.values()]
    .filter((summary) => summary.demo && summary.lastEviction && ageOf(summary) < DEMO_NOTICE_MS)
    .sort((a, b) => ageOf(a) - ageOf(b));
  return latest && h("p", { class: "notice info", "data-key": "demo" },
    `The demo node ${latest.node} evicted ${latest.lastEviction.workload} `, age(latest.lastEviction.time, now), ". ",
    nodeLink(latest.node, "Show the demo node"),
  );
}

function outageBanner(summary) {
  const { outage } = summary;
  return outage !== "" && h("p", { class: `notice outage ${healthTone(summary)}`, "data-key": "outage" }, outage);
}

export function nodePage(state, name, now) {
  const summary = state.nodes.get(name);
  const node = state.node?.name === name ? state.node : {};
  const isWritable = Boolean(summary) && canWrite(summary);
  const heading = h("header", { class: "row" },
    h("h1", { tabindex: -1 }, name),
    summary?.mode && badge(describeMode(summary), summary.mode === "act" ? "neutral" : "info"),
    summary?.demo && badge("demo node", "info"),
    summary?.observed && h("p", { class: "note end" },
      formatCount(countApplications(summary, node.detail), "workload"), " · sampled ", age(summary.observed, now),
    ),
    isWritable && button("Hold", "askToHold", "", { class: "small", "aria-label": "Hold this node" }),
    isWritable && node.detail?.hasOwnHold === true && button("End holds", "askToEndHolds", "", { class: "small" }),
  );
  if (!summary) {
    return [heading, placeholder("This node is not on the bus. ", h("a", { href: "#nodes" }, "Show all nodes"))];
  }
  if (!node.detail) return [heading, placeholder(node.error ?? "Loading…")];

  const staleReason = node.error ?? (summary.health === "Unknown" ? summary.message : null);
  const incident = getDiskIncident(node);
  const [memory, disk] = [usagePanel(node, state, now), diskPanel(node, incident, state, now)];
  return [
    heading,
    staleReason !== null && state.connection === "live" &&
      h("p", { class: "notice warning" }, h("strong", {}, summary.mode ? "Stale data: " : "Incomplete data: "), staleReason),
    !isStale(state, name) && [outageBanner(summary), diskBanner(node, incident), forecastBanner(node.detail)],
    !summary.demo && demoNotice(state.nodes, now),
    resourcesPanel(node),
    summaryPanels(summary, node, incident, isStale(state, name), now),
    runningPanel(node.detail, isWritable, now),
    stoppedPanel(node.detail.status.down, summary.configuredMode === "act", now),
    incident ? disk : memory,
    workloadsPanel(node, isWritable, state, now),
    incident ? memory : disk,
    signalsPanel(node, incident?.signal, state, now),
    h("div", { class: "columns" },
      historyPanel(node.history, now),
      eventsPanel(node.events, now),
    ),
  ];
}
