// Interpret a node's disk inventory: which signals share a disk, what grows, and whether there is an incident.

import { describeSignal, isDiskSignal } from "./signal-table.js";

/** Growth is fast if it would use up the rest within this time. The evictor forecasts slower growth. */
const FAST_SECONDS = 3600;
/** Smaller shares of a disk are noise. */
const CAPACITY_SHARE_MIN = 0.01;

export function isInodeSignal(signal) {
  return describeSignal(signal).resource === "inodes";
}

export function findFileSystem({ disk }, signal) {
  return disk.fileSystems.find(({ names }) => names.includes(signal.split(".")[0]));
}

/** Return the readings of the same quantity on the same disk as `signal`, starting with the main one. */
export function listAliases(node, signal) {
  const { signals } = node.detail;
  const own = signals.find((reading) => reading.signal === signal);
  if (!own || !isDiskSignal(signal)) return own ? [own] : [];
  const fileSystem = findFileSystem(node, signal);
  // Without an inventory, only equal readings show that two signals share a disk.
  const isSameDisk = (other) => fileSystem
    ? findFileSystem(node, other.signal) === fileSystem
    : other.capacity === own.capacity && other.available === own.available;
  return signals
    .filter((other) => describeSignal(other.signal).resource === describeSignal(signal).resource && isSameDisk(other))
    .sort((a, b) => describeSignal(a.signal).chartOrder - describeSignal(b.signal).chartOrder);
}

/**
 * Return the disk incident as `{signal, reading, isLow, isForecast}`, or null without one.
 *
 * It lasts while a disk is low or has a forecast, and until the condition has cleared and the victims are back.
 */
export function findDiskIncident(node) {
  const { summary, status, thresholds } = node.detail;
  const findOnDisk = (entries) => entries.find(({ signal }) => isDiskSignal(signal));
  const low = findOnDisk(thresholds.filter(({ met }) => met));
  const forecast = findOnDisk(status.forecasts.map((entry) => entry.forecast));
  const recovering = summary.conditions.includes("DiskPressure") && findTightest(thresholds);
  const [watched] = listLowDataDisks(node).map((signal) => ({ signal }));
  const subject = low ?? forecast ?? findOnDisk(status.down) ?? (recovering || watched);
  const [reading] = subject ? listAliases(node, subject.signal) : [];
  if (!reading) return null;
  return { signal: reading.signal, reading, isLow: [low, watched].includes(subject), isForecast: Boolean(forecast) };
}

/** Return the signals of the data disks that are low, but have no threshold and so raise no condition. */
export function listLowDataDisks({ disk, detail }) {
  return disk.fileSystems
    .flatMap(({ lowSignals = [] }) => lowSignals)
    .filter((signal) => !detail.thresholds.some((threshold) => threshold.signal === signal));
}

function findTightest(thresholds) {
  return thresholds
    .filter(({ signal, capacity }) => isDiskSignal(signal) && capacity > 0)
    .sort((a, b) => a.available / a.capacity - b.available / b.capacity)[0];
}

/**
 * Return a file system's items, largest first, with these fields in the unit of `signal`:
 * `usage`, which is null if unknown, the latest rate `perSecond`, and the amount `grown` in `trend.seconds`.
 */
export function measureItems(fileSystem, signal) {
  const [usage, change] = isInodeSignal(signal) ? ["inodesUsed", "inodes"] : ["usedBytes", "bytes"];
  return (fileSystem?.items ?? [])
    .map((item) => ({
      ...item,
      usage: item[usage] ?? null,
      perSecond: item.recent?.seconds > 0 ? (item.recent[change] ?? 0) / item.recent.seconds : 0,
      grown: item.trend?.[change] ?? 0,
    }))
    .sort((a, b) => b.usage - a.usage);
}

/** Return `{item, isFast}` for the item that grows fast, or else the one that grew most, or null. */
export function findCause(items, { available, capacity }) {
  const noise = capacity * CAPACITY_SHARE_MIN;
  const [fastest] = [...items].sort((a, b) => b.perSecond - a.perSecond);
  if (fastest?.perSecond * FAST_SECONDS > Math.max(available, noise)) return { item: fastest, isFast: true };
  const [item] = [...items].sort((a, b) => b.grown - a.grown);
  return item?.grown > noise ? { item, isFast: false } : null;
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
