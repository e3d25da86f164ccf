// Usage: node api.js SIZE [PORT]
// An HTTP server that holds SIZE MiB, uses Redis and PostgreSQL, and answers with its name. It leaks
// at the last rate in MiB/s that it has read from the file /faults/NAME.
const { existsSync, readFileSync } = require("node:fs");
const { createServer } = require("node:http");
const { connect } = require("node:net");
const { Pool } = require("pg");

const MIB = 1 << 20;
const GROWTH_MIB_MAX = 2048;
const TICKS_PER_SECOND = 10;
const name = process.env.SERVICE;
const order = `/faults/${name}`;
const memory = [Buffer.alloc(Number(process.argv[2]) * MIB, "x")];
let rate = 0;
let grown = 0;

function leak() {
  try {
    if (existsSync(order)) rate = Number(readFileSync(order, "utf8"));
  } catch (error) {
    if (error.code !== "ENOENT") throw error;
  }
  grown += rate / TICKS_PER_SECOND;
  if (rate && grown < GROWTH_MIB_MAX) memory.push(Buffer.alloc((rate * MIB) / TICKS_PER_SECOND, "x"));
}

// Increments a counter in Redis, on an idle connection or else a new one.
const idle = new Set();
function countRequest() {
  const [socket = openRedis()] = idle;
  idle.delete(socket);
  return new Promise((resolve, reject) => {
    const fail = () => reject(new Error("Redis did not answer"));
    socket.once("close", fail).once("data", () => {
      idle.add(socket.off("close", fail));
      resolve();
    });
    socket.write("INCR requests\r\n");
  });
}

function openRedis() {
  const socket = connect(6379, "redis");
  return socket.on("error", (error) => console.error(error.message)).on("close", () => idle.delete(socket));
}

const pool = new Pool({ host: "db", user: "postgres" });
pool.on("error", (error) => console.error(error.message));
const server = createServer((_request, response) =>
  countRequest()
    .then(() => pool.query("SELECT $1::text AS name", [name]))
    .then(
      (result) => response.end(result.rows[0].name),
      (error) => response.writeHead(500).end(error.message),
    ),
).listen(Number(process.argv[3] ?? 8000));
process.on("SIGTERM", () => server.close(() => process.exit()));
setInterval(leak, 1000 / TICKS_PER_SECOND);
