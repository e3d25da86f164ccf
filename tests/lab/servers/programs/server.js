// Usage: node server.js [cluster|refork]
// An HTTP server that grows by 60 MiB/s after a request for /grow, and exits cleanly on SIGTERM.
// Both arguments start a cluster of two workers, but only `refork` replaces them.
const cluster = require("node:cluster");
const { createServer } = require("node:http");

const mode = process.argv[2];
const held = [];

function grow() {
  if (held.push(Buffer.alloc(6 << 20, "x")) < 170) setTimeout(grow, 100);
}

process.on("SIGTERM", () => process.exit());
if (mode && cluster.isPrimary) {
  cluster.fork();
  cluster.fork();
  if (mode === "refork") cluster.on("exit", () => cluster.fork());
} else {
  createServer((request, response) => (request.url === "/grow" ? grow() : response.end("ok"))).listen(8000);
}
