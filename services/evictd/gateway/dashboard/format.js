// Format amounts, durations and times. Times are milliseconds since the epoch.

import { describeSignal } from "./signal-table.js";

const BYTE_UNITS = [" bytes", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];

const decimal = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
const minutes = new Intl.DateTimeFormat([], { timeStyle: "short", hourCycle: "h23" });
const seconds = new Intl.DateTimeFormat([], { timeStyle: "medium", hourCycle: "h23" });
const day = new Intl.DateTimeFormat("en", { weekday: "long", month: "short", day: "numeric" });
const date = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });

export const formatDate = date.format;
export const formatMinute = minutes.format;
export const formatSecond = seconds.format;

/** Format an amount in the unit of `signal`: bytes, a percentage or a count. */
export function formatAmount(signal, amount) {
  return formatInUnit(describeSignal(signal).unit, amount);
}

export function formatBytes(amount) {
  return formatInUnit("bytes", amount);
}

function formatInUnit(unit, amount) {
  if (amount === null || amount === undefined) return "–";
  if (unit === "percent") return `${decimal.format(amount)}%`;
  if (unit !== "bytes") return (amount < 1e5 ? decimal : compact).format(amount);
  const power = Math.min(Math.floor(Math.log2(Math.max(amount, 1)) / 10), BYTE_UNITS.length - 1);
  const scaled = amount / 1024 ** power;
  return `${decimal.format(scaled < 100 ? scaled : Math.round(scaled))}${BYTE_UNITS[power]}`;
}

/** Round the exact byte counts in an eviction's reason, which uses the kubelet's wording. */
export function formatReason(signal, message = "") {
  if (describeSignal(signal).unit !== "bytes") return message;
  return message.replace(/(quantity:|available:|was using) (\d+)(Ki)?(?=[,.])/g, (_, label, digits, unit) =>
    `${label} ${formatAmount(signal, Number(digits) * (unit ? 1024 : 1))}`,
  );
}

/** Replace a threshold's formula, as in "min(10%,20Gi) (8Gi)", with its result. */
export function omitFormulas(message = "") {
  return message.replace(/threshold (?:min|max)\(\S+ \(([^\s)]+)\)/g, "threshold of $1");
}

export function formatDuration(milliseconds) {
  const total = Math.max(0, Math.round(milliseconds / 1000));
  if (total < 120) return `${total} s`;
  if (total < 2 * 3600) return `${Math.floor(total / 60)} min`;
  if (total < 2 * 86400) return `${Math.floor(total / 3600)} h`;
  return `${Math.floor(total / 86400)} days`;
}

/** Name the local calendar day of `time`, such as "Yesterday". */
export function formatDay(time, now) {
  const midnight = (value) => new Date(value).setHours(0, 0, 0, 0);
  const daysAgo = Math.round((midnight(now) - midnight(time)) / 86400e3);
  return ["Today", "Yesterday"][daysAgo] ?? day.format(time);
}

export function formatCount(count, noun) {
  return `${decimal.format(count)} ${noun}${count === 1 ? "" : "s"}`;
}

export function qualifiedName({ namespace, name }) {
  return `${namespace}/${name}`;
}
