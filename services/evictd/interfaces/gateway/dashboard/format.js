// Format amounts, durations and times. Times are milliseconds since the epoch.

import { describeSignal } from "./signal-table.js";

const BYTE_UNITS = [" bytes", "Ki", "Mi", "Gi", "Ti", "Pi"];

const decimal = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const scaled = new Intl.NumberFormat("en", { maximumFractionDigits: 1, roundingMode: "halfEven", useGrouping: false });
const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0, roundingMode: "halfEven" });
const compact = new Intl.NumberFormat("en", { notation: "compact" });
const minutes = new Intl.DateTimeFormat([], { timeStyle: "short", hourCycle: "h23" });
const seconds = new Intl.DateTimeFormat([], { timeStyle: "medium", hourCycle: "h23" });
const day = new Intl.DateTimeFormat("en", { weekday: "long", month: "short", day: "numeric" });
const date = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });

export const compareNames = new Intl.Collator("en", { numeric: true }).compare;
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

/** Gives the same text as `format_rounded` in Python, which writes the amounts in messages. */
export function formatInUnit(unit, amount) {
  if (amount === null || amount === undefined) return "–";
  if (unit === "percent") return `${decimal.format(amount)}%`;
  if (unit !== "bytes") return whole.format(amount);
  const power = Math.min(Math.floor(Math.log2(Math.max(Math.abs(amount), 1)) / 10), BYTE_UNITS.length - 1);
  return `${scaled.format(amount / 1024 ** power)}${BYTE_UNITS[power]}`;
}

/** Format a round amount in the few characters that fit beside a chart. */
export function formatAxisValue(unit, amount) {
  const hasSuffix = unit === "percent" || (unit === "bytes" && amount >= 1024);
  return hasSuffix ? formatInUnit(unit, amount) : compact.format(amount);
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

/** Format a time to the minute, with its date unless it is today. */
export function formatLocalTime(time, now) {
  return formatDay(time, now) === "Today" ? formatMinute(time) : `${formatDate(time)}, ${formatMinute(time)}`;
}

export function formatCount(count, noun, plural = `${noun}s`) {
  return `${decimal.format(count)} ${count === 1 ? noun : plural}`;
}

export function qualifiedName({ namespace, name }) {
  return `${namespace}/${name}`;
}
