// List what uses a node's disks. During an incident, also name the cause and chart the disk.

import { age, badge, cappedList, note, panel, placeholder, table } from "./components.js";
import { findFileSystem, isInodeSignal, measureItem, measureItems, sumByWorkload } from "./disks.js";
import { h } from "./dom.js";
import { formatAmount, formatBytes, formatDuration } from "./format.js";
import { signalTitle } from "./signal-table.js";
import { leadChart, signalRangeButtons } from "./signals.js";

const TITLE = "Disk usage";
const VISIBLE_ITEMS = 6;
const WORKLOADS_MAX = 6;
const KINDS = {
  Layer: "Writable layer",
  BindMount: "Bind mount",
  DeletedFiles: "Deleted open files",
  BuildCache: "Build cache",
  SmallItems: "Smaller items",
  Rest: "Other files",
};
const STATES = { Stopped: "stopped by evictd", Exited: "exited", Unused: "unused" };

/** Build the panel. `incident` is the result of `getDiskIncident`. */
export function diskPanel(node, incident, state, now) {
  const { fileSystems, problems, time } = node.disk;
  const unreported = placeholder("This node has not reported what uses its disks.");
  if (fileSystems.length === 0 && !incident) return !node.detail.summary.demo && panel(TITLE, null, unreported);
  const affected = incident && findFileSystem(node, incident.signal);
  return panel(TITLE, incident && signalRangeButtons("Disk period", state),
    h("div", { class: "stack" },
      incident && h("div", { class: "usage disk" },
        leadChart(node, incident.reading, state, now),
        workloadTable(measureItems(affected, incident.signal), incident.signal),
      ),
      affected && itemList(affected, incident),
      fileSystems.filter((other) => other !== affected).map((other) => itemList(other, null)),
      fileSystems.length === 0
        ? unreported
        : h("div", {}, problems.map((text) => note(h("strong", {}, "Note: "), text)), note("Scanned ", age(time, now), ".")),
    ),
  );
}

/** Name the cause of a low disk. A forecast does that instead, if there is one. */
export function diskBanner(node, incident) {
  if (!incident?.isLow || incident.isForecast) return null;
  const { signal, reading } = incident;
  const items = measureItems(findFileSystem(node, signal), signal);
  const cause = incident.cause && { ...incident.cause, item: measureItem(incident.cause.item, signal) };
  const space = describeSpace(reading);
  const [headline, detail] = cause?.isFast
    ? [describeWriter(signal, cause.item), `${describeItem(cause.item)}: ${formatQuantity(signal, cause.item.usage)}. ${space}`]
    : [space, describeLargest(signal, cause?.item, items[0])];
  return h("section", { class: "forecasts critical", "aria-label": "Cause", "data-key": "Cause" },
    h("div", { class: "forecast" }, h("div", {}, h("p", { class: "headline" }, headline), detail && note(detail))),
  );
}

function describeWriter(signal, { workloads = [], perSecond }) {
  const subject = workloads.length === 1 ? `${workloads[0]} is filling the disk` : "The disk is filling";
  return `${subject} at ${formatQuantity(signal, perSecond)}/s.`;
}

function describeSpace({ signal, available }) {
  const disk = `The ${diskNoun(signal.split(".")[0])}`;
  if (available > 0) return `${disk} has only ${formatQuantity(signal, available)} left.`;
  return isInodeSignal(signal) ? `${disk} has no inodes left.` : `${disk} is full.`;
}

/** Return the title of a file system such as `nodefs`. */
function diskTitle(name) {
  return signalTitle(`${name}.available`);
}

/** Return the title for use within a sentence. A mount point keeps its case. */
function diskNoun(name) {
  return diskTitle(name).replace(/^./, (letter) => letter.toLowerCase());
}

function describeLargest(signal, grownMost, largest) {
  if (grownMost) return `Grew most: ${describeItem(grownMost)}, ${formatTrend(signal, grownMost)}.`;
  return largest && `Nothing is growing fast. Largest: ${describeItem(largest)}, ${formatQuantity(signal, largest.usage)}.`;
}

function describeItem({ kind, name, workloads = [] }) {
  const label = KINDS[kind] ?? kind;
  const subject = name && !workloads.includes(name) ? `${label} ${name}` : label;
  return workloads.length > 0 ? `${subject} of ${workloads.join(", ")}` : subject;
}

function formatQuantity(signal, amount) {
  return `${formatAmount(signal, amount)}${isInodeSignal(signal) ? " inodes" : ""}`;
}

/** Format a write rate, or return null if it is negligible. */
export function formatRate(signal, perSecond) {
  return perSecond >= (isInodeSignal(signal) ? 1 : 1024) ? `${formatQuantity(signal, perSecond)}/s` : null;
}

function formatTrend(signal, { grown, trend }) {
  if (Math.abs(grown) < (isInodeSignal(signal) ? 100 : 1 << 20)) return null;
  return `${grown > 0 ? "+" : "−"}${formatQuantity(signal, Math.abs(grown))} in ${formatDuration(trend.seconds * 1000)}`;
}

function workloadTable(items, signal) {
  const rate = ({ perSecond }) => (formatRate(signal, perSecond) ? perSecond : 0);
  const totals = [...sumByWorkload(items).values()].sort((a, b) => rate(b) - rate(a) || b.usage - a.usage);
  return totals.length > 0 && h("div", { role: "group", "aria-label": "By workload" },
    table({ Workload: null, [isInodeSignal(signal) ? "Inodes" : "Usage"]: "number", "Write rate": "number" },
      totals.slice(0, WORKLOADS_MAX).map(({ name, usage, perSecond }) => (
        { key: name, cells: [name, formatAmount(signal, usage), formatRate(signal, perSecond) ?? "–"] }
      )),
    ),
  );
}

/** The incident and the inventory are fetched separately, so an item's sizes can differ between them. */
function isSameItem(a, b) {
  return ["kind", "name", "path", "state"].every((field) => a[field] === b[field]);
}

function itemList(fileSystem, incident) {
  const { names, usedBytes, availableBytes } = fileSystem;
  const signal = incident?.signal ?? `${names[0]}.available`;
  const items = measureItems(fileSystem, signal);
  const causeItem = incident?.cause && items.find((item) => isSameItem(item, incident.cause.item));
  const cause = causeItem && { ...incident.cause, item: causeItem };
  const ordered = cause ? [cause.item, ...items.filter((item) => item !== cause.item)] : items;
  const columns = { Item: "name", [isInodeSignal(signal) ? "Inodes" : "Size"]: "number size", Growth: "number growth", "How to free it": "remedy" };
  const rows = (selection) => table(columns, selection.map((item) => itemRow(item, signal, cause)));
  const title = diskTitle(names[0]);
  return h("div", { class: "disk-items", role: "group", "aria-label": title, "data-key": names[0] },
    h("div", { class: "row" },
      h("h3", { title: names.join(", ") }, `What uses the ${diskNoun(names[0])}`),
      h("span", { class: "note end" }, `${formatBytes(usedBytes)} used, ${formatBytes(availableBytes)} left`),
    ),
    cappedList("item", ordered, VISIBLE_ITEMS, rows, names[0]),
  );
}

function itemRow(item, signal, cause) {
  const { kind, name, path, state, usage, perSecond, remedy, command } = item;
  const rate = formatRate(signal, perSecond);
  const trend = formatTrend(signal, item);
  const isFutile = kind === "Logs" && isInodeSignal(signal);
  return {
    key: `${kind} ${name} ${path}`,
    cells: [
      h("div", { class: "row" },
        h("strong", { title: path }, describeItem(item)),
        item === cause?.item && badge(cause.isFast ? "growing" : "grew most", "warning"),
        Object.hasOwn(STATES, state) && badge(STATES[state]),
      ),
      formatAmount(signal, usage),
      [rate && h("span", {}, `+${rate}`), trend && note(trend)],
      isFutile ? note("a smaller log frees no inode") : [remedy && note(remedy), command && h("code", {}, command)],
    ],
  };
}
