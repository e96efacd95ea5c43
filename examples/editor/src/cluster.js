// Starts servers and nodes (bin/drover, or $DROVER) on loopback. They and their data last as long as this process.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { build } from "esbuild";
import { createTable } from "./store.js";

export const DROVER = process.env.DROVER ?? "../../bin/drover";
if (!existsSync(DROVER)) throw new Error(`${DROVER} is missing: run make build in the repository, or set DROVER`);

export const directory = mkdtempSync(join(tmpdir(), "drover-editor-"));
export const run = async (...args) => (await promisify(execFile)(...args)).stdout;
const children = [];

/** Writes a temporary file, and returns its path. */
export function write(name, content) {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
}

/** Starts a process in its own group, so that stopAll also stops its workers. */
export function start(command, args) {
  const child = spawn(command, args.map(String), { stdio: ["ignore", "ignore", "inherit"], detached: true });
  children.push(child);
  return child;
}

/** Stops a process gracefully. */
export function stop(child) {
  child.kill("SIGTERM");
  return once(child, "exit");
}

export function stopAll() {
  for (const child of children.splice(0)) {
    if (child.pid && child.exitCode === null && child.signalCode === null) process.kill(-child.pid, "SIGKILL");
  }
}

process.on("exit", () => {
  stopAll();
  rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit());

export async function until(what, check) {
  for (const deadline = Date.now() + 120_000; !(await check().catch(() => false)); await sleep(200)) {
    if (Date.now() > deadline) throw new Error(`timed out waiting for ${what}`);
  }
}

export const answers = (port, path = "/") =>
  until(`port ${port}`, async () => (await fetch(`http://127.0.0.1:${port}${path}`)).ok);

// Below the ephemeral range, so that no outgoing connection takes a port before its process has started.
let nextPort = Number(process.env.FIRST_PORT ?? 10_000 + Math.floor(Math.random() * 20_000));

export async function freePort() {
  const port = nextPort++;
  const probe = createServer().listen(port, "127.0.0.1");
  try {
    await once(probe, "listening");
  } catch (error) {
    if (error.code === "EADDRINUSE") return freePort();
    throw error;
  }
  await once(probe.close(), "close");
  return port;
}

/** Returns the names and ports of three machines. */
export async function newMachines() {
  const machines = ["a", "b", "c"].map((name) => ({ name }));
  for (const machine of machines) {
    for (const port of ["port", "proxy", "api", "gossip", "transport"]) machine[port] = await freePort();
  }
  return machines;
}

export async function startServer(machine) {
  machine.server = start(process.execPath, ["src/server.js", machine.name, machine.port]);
  await answers(machine.port);
}

export async function startNode(machine, seed, ...more) {
  const settings = [
    `name=${machine.name}`,
    `data_dir=${join(directory, String(machine.api))}`,
    `http.address=127.0.0.1:${machine.api}`,
    `gossip.bind=127.0.0.1:${machine.gossip}`,
    `transport.bind=127.0.0.1:${machine.transport}`,
    `type.doc.url=http://127.0.0.1:${machine.port}`,
    `type.doc.proxy.listen=127.0.0.1:${machine.proxy}`,
    "log.level=error",
    ...more,
  ];
  if (machine !== seed) settings.push(`gossip.join=["127.0.0.1:${seed.gossip}"]`);
  machine.node = start(DROVER, [
    "run",
    machine.config ?? "node.toml",
    ...settings.map((setting) => `--set=${setting}`),
  ]);
  await answers(machine.api, "/readyz");
}

/** Returns HAProxy's process, and a function that runs a command of its runtime API. */
export function startHAProxy(config) {
  const path = join(directory, "haproxy.sock");
  const file = write("haproxy.cfg", `global\nmaxconn 1000\nstats socket ${path} level admin\n${config}`);
  function command(line) {
    const socket = connect(path);
    socket.write(`${line}\n`);
    return text(socket);
  }
  return { child: start("haproxy", ["-q", "-f", file]), command };
}

export const drover = (machine, line) => run(DROVER, [...line.split(" "), `--address=127.0.0.1:${machine.api}`]);

export async function startCluster() {
  await build({ entryPoints: ["src/page.js"], bundle: true, format: "esm", outdir: "build" });
  await createTable();
  const machines = await newMachines();
  await Promise.all(machines.map(startServer));
  await Promise.all(machines.map((machine) => startNode(machine, machines[0])));
  return machines;
}
