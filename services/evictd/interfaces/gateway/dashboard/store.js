// Hold the page's state and keep it in sync with the gateway.
//
// The stream carries node summaries and events. When it reports a change to the node on screen,
// that node's details are fetched again.

import { nodePath, readStream, request } from "./api.js";
import { loadSignalTable } from "./signal-table.js";

const RECONNECT_MS = 2000;
const REFRESH_PAUSE_MS = 500;
/** The gateway words the time that a forecast leaves, so an imminent one is fetched this often. */
const COUNTDOWN_MS = 2000;
const COUNTDOWN_SECONDS_MAX = 150;
const SERIES_MAX_AGE_MS = 10_000;
export const RECORDS_MAX = 500;

export const state = {
  /** "connecting", "live", "lost", "unauthorized" or "refused". */
  connection: "connecting",
  connectionError: "",
  /** The header for which the gateway refuses the page: "Host" or "Origin". */
  refusedHeader: null,
  session: { signedIn: false, allowWrites: false },
  signInError: "",
  /** The open dialog: `{title, build}`, where `build(now)` returns its content. */
  dialog: null,
  brokerConnected: true,
  /** The gateway's time in its latest message. */
  updated: null,
  localNode: null,
  nodes: new Map(),
  /** The node on screen: `{name, detail, disk, ranking, series, usage, history, events, error}`. */
  node: null,

  rangeSeconds: 3600,
  usageSeconds: 3600,
  /** The only workload in the usage chart, or "" for those that grew most. */
  chartedWorkload: "",
  rankingSignal: "",
  workloadFilter: "",
  /** The name of an order in workloads.js, or "" for the first. */
  workloadOrder: "",
  cursor: null,
  nodeFilter: "",
  nodePage: 0,
};

/** Dispatches "change" when the state changes, and "event" for each evictd event. */
export const notifications = new EventTarget();

let clockOffset = 0;
let stream = null;
let reconnectTimer = null;
let countdownTimer = null;
let isRefreshing = false;
let needsRefresh = false;
let needsReload = false;
let seriesExpiry = 0;

export function setState(changes) {
  Object.assign(state, changes);
  notifications.dispatchEvent(new Event("change"));
}

/** Resolve to true once a change of the state makes `isMet()` true, or to false after the timeout. */
export function waitFor(isMet, timeoutMs) {
  return new Promise((resolve) => {
    const check = () => isMet() && resolve(true);
    notifications.addEventListener("change", check, { signal: AbortSignal.timeout(timeoutMs) });
    setTimeout(() => resolve(false), timeoutMs);
    check();
  });
}

/** Return the gateway's time, so that a wrong clock in the browser does not distort ages. */
export function currentTime() {
  return Date.now() + clockOffset;
}

/** Return the node that the URL selects, or null for the node table. */
export function selectedNode() {
  const route = new URLSearchParams(location.hash.slice(1));
  if (route.has("nodes")) return null;
  if (route.get("node")) return route.get("node");
  if (state.nodes.size === 1) return [...state.nodes.keys()][0];
  const hosts = [...state.nodes.values()].filter((summary) => !summary.demo);
  return hosts.length === 1 ? hosts[0].node : null;
}

/** Follow the stream, reconnecting until `disconnect` is called or a token is needed. */
export async function connect() {
  disconnect();
  const controller = new AbortController();
  stream = controller;
  let failure = null;
  try {
    let isSnapshot = true;
    setState({ session: await request("session") });
    await loadSignalTable();
    for await (const { type, data } of readStream(controller)) {
      if (type === "nodes") {
        receiveNodes(data, isSnapshot);
        isSnapshot = false;
      } else if (type === "event") {
        notifications.dispatchEvent(new CustomEvent("event", { detail: data }));
        if (data.node === selectedNode()) reload();
      }
    }
  } catch (error) {
    failure = error;
  }
  if (stream !== controller) return;
  const refusedHeader = ["Host", "Origin"].includes(failure?.field) ? failure.field : null;
  const connection = failure?.status === 401 ? "unauthorized" : refusedHeader ? "refused" : "lost";
  setState({ connection, refusedHeader, connectionError: failure?.status ? failure.message : "" });
  if (connection !== "unauthorized") reconnectTimer = setTimeout(connect, RECONNECT_MS);
}

export function disconnect() {
  clearTimeout(reconnectTimer);
  clearTimeout(countdownTimer);
  stream?.abort();
  stream = null;
}

function receiveNodes({ time, localNode, connected, items, removed = [] }, isSnapshot) {
  const updated = Date.parse(time);
  clockOffset = updated - Date.now();
  if (isSnapshot) state.nodes.clear();
  for (const name of removed) state.nodes.delete(name);
  if (removed.includes(state.node?.name)) state.node = null;
  for (const summary of items) state.nodes.set(summary.node, onGatewayClock(summary));
  setState({ connection: "live", brokerConnected: connected, updated, localNode });

  const name = selectedNode();
  if (isSnapshot || name !== state.node?.name || state.node.error) reload();
  else if (items.some((summary) => summary.node === name)) refresh();
}

/** Derive the sample's time from its age, because the node's clock may be wrong. */
function onGatewayClock(summary) {
  if (summary.ageSeconds === null) return summary;
  return { ...summary, observed: new Date(currentTime() - summary.ageSeconds * 1000).toISOString() };
}

/** Fetch everything about the selected node, including its series, history and events. */
export function reload() {
  needsReload = true;
  refresh();
}

/** Fetch the selected node. Calls made during a fetch are merged into one more fetch. */
async function refresh() {
  needsRefresh = true;
  if (isRefreshing) return;
  isRefreshing = true;
  while (needsRefresh && state.nodes.has(selectedNode())) {
    needsRefresh = false;
    setState({ node: await fetchNode(selectedNode()) });
    await new Promise((resolve) => setTimeout(resolve, REFRESH_PAUSE_MS));
  }
  isRefreshing = false;
  clearTimeout(countdownTimer);
  const isImminent = state.node?.detail?.status.forecasts[0]?.seconds < COUNTDOWN_SECONDS_MAX;
  if (isImminent && stream && state.connection === "live") countdownTimer = setTimeout(refresh, COUNTDOWN_MS);
}

async function fetchNode(name) {
  const path = nodePath(name);
  const previous = state.node?.name === name ? state.node : { name };
  const isReload = needsReload || !previous.detail;
  needsReload = false;
  try {
    const [detail, disk] = await Promise.all([request(path), request(`${path}/disk`)]);
    detail.summary = onGatewayClock(detail.summary);
    const hasNewOutcome = isReload || encodeOutcomes(detail) !== encodeOutcomes(previous.detail);
    const signal = state.rankingSignal || detail.leadingSignal;
    const [ranking, [series, usage], history, events] = await Promise.all([
      signal === detail.ranking.signal ? detail.ranking : request(`${path}/ranking?signal=${encodeURIComponent(signal)}`),
      isReload || performance.now() >= seriesExpiry ? fetchSeries(path) : [previous.series, previous.usage],
      hasNewOutcome ? fetchNewestFirst(`${path}/history`) : previous.history,
      isReload ? fetchNewestFirst(`${path}/events`) : previous.events,
    ]);
    return { name, detail, disk, ranking, series, usage, history, events, error: null };
  } catch (error) {
    return { ...previous, error: error.message };
  }
}

function encodeOutcomes({ evictions }) {
  return JSON.stringify(evictions.map(({ status }) => status?.conditions));
}

function fetchSeries(path) {
  seriesExpiry = performance.now() + SERIES_MAX_AGE_MS;
  return Promise.all([
    request(`${path}/signals?seconds=${state.rangeSeconds}`),
    request(`${path}/usage?seconds=${state.usageSeconds}`),
  ]);
}

async function fetchNewestFirst(path) {
  const { items } = await request(`${path}?limit=${RECORDS_MAX}`);
  return items.reverse();
}
