// Real nodes on loopback, from the shipped node.toml.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";

export const CHECKOUT = resolve("../../../..");

// All nodes of a test file share their compiled strategies: each would otherwise spend seconds on the same module.
const CACHE = mkdtempSync(join(tmpdir(), "drover-ui-cache-"));
process.once("exit", () => rmSync(CACHE, { recursive: true, force: true, maxRetries: 3 }));

export interface Running {
  url: string;
  gossip: string;
  kill(signal?: NodeJS.Signals): Promise<unknown>;
}

export class Fleet {
  private readonly dir = mkdtempSync(join(tmpdir(), "drover-ui-"));
  private readonly nodes = new Map<string, Running>();

  constructor(private readonly settings: string[]) {}

  async start(name: string, ...more: string[]): Promise<Running> {
    const data = join(this.dir, name);
    if (mkdirSync(data, { recursive: true, mode: 0o700 })) symlinkSync(CACHE, join(data, "cache"));
    const settings = [
      `name=${name}`,
      `zone=z${(this.nodes.size % 3) + 1}`,
      `data_dir=${data}`,
      "log.format=json",
      `gossip.join=${JSON.stringify([...this.nodes.values()].map((node) => node.gossip))}`,
      ...["gossip.bind", "transport.bind", "http.address"].map((key) => `${key}=127.0.0.1:0`),
      "sharding.rebalance_interval=300ms",
      "sharding.move_cooldown=100ms",
      "type.counter.budget=1s", // the machine may be busy
      ...this.settings,
      ...more,
    ];
    const args = ["run", ...settings.flatMap((setting) => ["--set", setting])];
    const child = spawn(join(CHECKOUT, "bin/drover"), args, { cwd: CHECKOUT, stdio: ["ignore", "ignore", "pipe"] });
    const ended = once(child, "close");
    const kill = (signal: NodeJS.Signals = "SIGKILL") => {
      child.kill(signal);
      return ended;
    };
    process.once("exit", () => kill());

    const log: string[] = [];
    const { http, gossip } = await new Promise<{ http: string; gossip: string }>((started, failed) => {
      createInterface(child.stderr).on("line", (line) => {
        log.push(line);
        if (line.includes('"node started"')) started(JSON.parse(line));
      });
      ended.then(() => failed(new Error(`node ${name} has ended:\n${log.join("\n")}`)), failed);
    });
    this.nodes.set(name, { url: `http://${http}`, gossip, kill });
    return this.node(name);
  }

  node(name: string): Running {
    return this.nodes.get(name) ?? assert.fail(`there is no node ${name}`);
  }

  async end() {
    await Promise.all([...this.nodes.values()].map((node) => node.kill()));
    rmSync(this.dir, { recursive: true });
  }
}

export async function call(node: Running, method: string, path: string, body?: BodyInit) {
  const response = await fetch(node.url + path, { method, body });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${path}: ${text}`);
  return text ? JSON.parse(text) : undefined;
}

/** count sends to so many counters that each of 100 shards gets a message. */
export async function count(node: Running) {
  const counters = `${node.url}/entities/counter/user-[1-1000]?mode=tell`;
  await promisify(execFile)("curl", ["-fsS", "--parallel", "--noproxy", "*", counters, "-d", '{"add":1}']);
}

export function swap(node: Running, file: string, query: string) {
  const body = JSON.stringify({ module: readFileSync(join(CHECKOUT, file), "base64"), config: {} });
  return call(node, "PUT", `/cluster/strategies/counter?${query}`, body);
}
