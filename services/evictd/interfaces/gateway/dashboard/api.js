// Call the gateway's HTTP API. URLs are relative, so a reverse proxy may add a path prefix.

const CSRF_KEY = `evictd.csrf ${location.pathname}`;
/** The gateway writes to the stream at least every 5 seconds. */
const TIMEOUT_MS = 15_000;

/** Lets a new stream start with the events that were missed. */
let lastEventId = "";

/** Used if the browser blocks site data. */
let unstoredCsrfToken = null;

/** Return the session's CSRF token, which all tabs share, or null. */
export function getCsrfToken() {
  try {
    return localStorage.getItem(CSRF_KEY) ?? unstoredCsrfToken;
  } catch {
    return unstoredCsrfToken;
  }
}

export function setCsrfToken(token) {
  try {
    if (token === null) localStorage.removeItem(CSRF_KEY);
    else localStorage.setItem(CSRF_KEY, token);
  } catch {
    unstoredCsrfToken = token;
  }
}

/** GET a JSON document, or POST `body`. If the gateway refuses, the error has `status`, `field` and `code`. */
export async function request(path, body, options = {}) {
  const post = body && {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(body),
  };
  const response = await send(path, { ...post, ...options, signal: AbortSignal.timeout(TIMEOUT_MS) });
  return response.json();
}

export function remove(path) {
  return request(path, null, { method: "DELETE" });
}

export function nodePath(node) {
  return `nodes/${encodeURIComponent(node)}`;
}

/**
 * Yield Server-Sent Events as `{type, data}`. Throws if the stream is aborted or falls silent.
 *
 * This uses `fetch` because `EventSource` cannot report why the gateway refused.
 */
export async function* readStream(controller) {
  const startWatchdog = () => setTimeout(() => controller.abort(), TIMEOUT_MS);
  let watchdog = startWatchdog();
  try {
    const headers = { "Last-Event-ID": lastEventId };
    const response = await send("stream", { headers, signal: controller.signal });
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let incomplete = "";
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      clearTimeout(watchdog);
      watchdog = startWatchdog();
      const frames = (incomplete + chunk.value).split("\n\n");
      incomplete = frames.pop();
      for (const frame of frames) {
        lastEventId = readField(frame, "id") ?? lastEventId;
        const data = readField(frame, "data");
        if (data) yield { type: readField(frame, "event"), data: JSON.parse(data) };
      }
    }
  } finally {
    clearTimeout(watchdog);
    controller.abort();
  }
}

function readField(frame, name) {
  const line = frame.split("\n").find((text) => text.startsWith(`${name}:`));
  return line?.slice(name.length + 1).trim();
}

async function send(path, options) {
  const headers = {
    ...options.headers,
    ...(options.method && { "X-CSRF-Token": getCsrfToken() ?? "" }),
    "X-Dashboard-Origin": location.origin,
  };
  const response = await fetch(`api/v1/${path}`, { ...options, headers, cache: "no-store" }).catch((cause) => {
    const advice = options.method
      ? "The action may have taken effect, so check the page before you repeat it."
      : "Try again once the page is live.";
    throw new Error(`The gateway did not answer. ${advice}`, { cause });
  });
  if (response.ok) return response;
  const { message = `HTTP ${response.status}`, field, code } = await response.json().catch(() => ({}));
  throw Object.assign(new Error(message), { status: response.status, field, code });
}
