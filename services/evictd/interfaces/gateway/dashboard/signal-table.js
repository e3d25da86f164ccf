// Look up each signal's label, unit and resource, as the gateway describes them.

import { request } from "./api.js";

/** A signal that another publisher added is shown as a count, after the known ones. */
const UNKNOWN = { unit: null, resource: null, prominent: false, chartOrder: Number.MAX_SAFE_INTEGER };

let descriptions = new Map();

export async function loadSignalTable() {
  const { items } = await request("signals");
  descriptions = new Map(items.map((item) => [item.signal, item]));
}

/** Return `{label, unit, resource, prominent, chartOrder}`. */
export function describeSignal(signal) {
  return descriptions.get(signal) ?? describeDataDiskSignal(signal) ?? { ...UNKNOWN, label: signal };
}

/** A signal such as `disk:mnt:data.available` is like that of nodefs, for the disk at `/mnt/data`. */
function describeDataDiskSignal(signal) {
  const [, path, quantity] = /^disk:([^.]*)\.(\w+)$/.exec(signal) ?? [];
  const model = descriptions.get(`nodefs.${quantity}`);
  try {
    return model && { ...model, label: `${model.label} at /${decodeURIComponent(path.replaceAll(":", "/"))}` };
  } catch {
    return undefined;
  }
}

export function signalTitle(signal) {
  return describeSignal(signal).label;
}

export function isStallSignal(signal) {
  return describeSignal(signal).unit === "percent";
}

export function isDiskSignal(signal) {
  return ["ephemeral-storage", "inodes"].includes(describeSignal(signal).resource);
}

/** Return the first signal of each resource. */
export function listMainSignals() {
  const main = new Map();
  for (const { signal, resource } of descriptions.values()) {
    if (resource !== null && !main.has(resource)) main.set(resource, signal);
  }
  return [...main.values()];
}
