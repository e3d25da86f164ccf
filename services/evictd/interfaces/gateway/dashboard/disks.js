// Look up a node's disks, and convert their inventory to the unit of a signal.

import { describeSignal } from "./signal-table.js";

export function isInodeSignal(signal) {
  return describeSignal(signal).resource === "inodes";
}

export function findFileSystem({ disk }, signal) {
  return disk.fileSystems.find(({ names }) => names.includes(signal.split(".")[0]));
}

/** Return the readings of the same quantity on the same disk as `signal`, starting with the main one. */
export function listAliases({ detail: { signals, diskAliases } }, signal) {
  const names = Object.hasOwn(diskAliases, signal) ? diskAliases[signal] : [signal];
  return names.flatMap((name) => signals.filter((reading) => reading.signal === name));
}

/** Return the gateway's disk incident with the `reading` of its signal, or null without one. */
export function getDiskIncident({ detail: { diskIncident, signals } }) {
  return diskIncident && { ...diskIncident, reading: signals.find(({ signal }) => signal === diskIncident.signal) };
}

/** Return a file system's items, largest first, each with the fields of `measureItem`. */
export function measureItems(fileSystem, signal) {
  return (fileSystem?.items ?? []).map((item) => measureItem(item, signal)).sort((a, b) => b.usage - a.usage);
}

/**
 * Add these fields in the unit of `signal`:
 * `usage`, which is null if unknown, the latest rate `perSecond`, and the amount `grown` in `trend.seconds`.
 */
export function measureItem(item, signal) {
  const [usage, change] = isInodeSignal(signal) ? ["inodesUsed", "inodes"] : ["usedBytes", "bytes"];
  return {
    ...item,
    usage: item[usage] ?? null,
    perSecond: item.recent?.seconds > 0 ? (item.recent[change] ?? 0) / item.recent.seconds : 0,
    grown: item.trend?.[change] ?? 0,
  };
}

/** Sum `usage` and `perSecond` by workload. Workloads that share a volume get an entry together. */
export function sumByWorkload(items) {
  const totals = new Map();
  for (const { workloads, usage, perSecond } of items.filter((item) => item.workloads)) {
    const name = workloads.join(", ");
    const total = totals.get(name) ?? { name, usage: 0, perSecond: 0 };
    totals.set(name, { name, usage: total.usage + usage, perSecond: total.perSecond + Math.max(0, perSecond) });
  }
  return totals;
}
