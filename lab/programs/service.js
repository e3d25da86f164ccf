// Usage: node service.js SIZE LEAK [stubborn]
// Holds SIZE MiB, and leaks LEAK MiB/s during the incident. A stubborn service ignores SIGTERM.
const { existsSync, writeFileSync } = require("node:fs");

const [size, leak, mode] = process.argv.slice(2);
const TICKS_PER_SECOND = 10;
const sessions = [];

function retain(mib) {
  for (let kib = 0; kib < mib * 1024; kib += 102.4) sessions.push(Buffer.alloc(104858, "s"));
}

retain(Number(size));
process.on("SIGTERM", () => {
  if (mode !== "stubborn") process.exit();
});
writeFileSync(`${process.env.WORKLOAD}.ready`, "");
setInterval(() => existsSync("started") && retain(leak / TICKS_PER_SECOND), 1000 / TICKS_PER_SECOND);
