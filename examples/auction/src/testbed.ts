// Starts nodes (bin/drover, or $DROVER) and Chromium for the tests.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { createInterface } from "node:readline";
import type { TestContext } from "node:test";

export const TOKEN = "client-token-of-the-test";

export function startNode(
  t: TestContext,
  serviceURL: string,
  ...more: string[]
): Promise<{ http: string; gossip: string; kill(): void }> {
  const dir = mkdtempSync(join(tmpdir(), "drover-auction-"));
  const settings = [
    `data_dir=${dir}`,
    `type.auction.url=${serviceURL}`,
    `http.tokens.client=${TOKEN}`,
    "http.tokens.admin=admin-token-of-the-test",
    "log.format=json",
    ...["gossip.bind", "transport.bind", "http.address"].map((key) => `${key}=127.0.0.1:0`),
    ...more,
  ];
  const args = ["run", ...settings.flatMap((setting) => ["--set", setting])];
  const node = spawn(process.env.DROVER ?? "../../bin/drover", args, { stdio: ["ignore", "ignore", "pipe"] });
  const ended = once(node, "close");
  t.after(async () => {
    node.kill("SIGKILL");
    await ended.catch(() => {});
    rmSync(dir, { recursive: true });
  });
  return new Promise((resolve, reject) => {
    const log: string[] = [];
    createInterface(node.stderr).on("line", (line) => {
      log.push(line);
      if (line.includes('"node started"')) resolve({ ...JSON.parse(line), kill: () => node.kill("SIGKILL") });
    });
    ended.then(() => reject(new Error(`the node has ended:\n${log.join("\n")}`)), reject);
  });
}

export function findChromium(): string {
  const names = ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"];
  const dirs = process.env.PATH?.split(delimiter) ?? [];
  const found = process.env.CHROMIUM ?? names.flatMap((name) => dirs.map((dir) => join(dir, name))).find(existsSync);
  return found ?? assert.fail("this test needs Chromium: install it, or name it in CHROMIUM");
}
