// The client that sdk/conformance drives. Its README has the format of the lines.

import dns from "node:dns";
import { createInterface } from "node:readline";
import {
  BadRequestError,
  Client,
  LogReplacedError,
  NotDoneError,
  OverloadedError,
  UnknownOutcomeError,
  Worker,
} from "@droverhq/drover";

/** @typedef {import("@droverhq/drover").Entity<unknown>} Entity */

/** @type {Record<string, string>} By the operation that has set them. */
const settings = { token: "", resolve: "" };

const systemLookup = dns.lookup;
/**
 * @param {string} host
 * @param {dns.LookupAllOptions} options
 * @param {(error: Error | null, all: dns.LookupAddress[]) => void} done
 */
const lookup = (host, options, done) => {
  const [name, ...addresses] = String(settings.resolve).trim().split(" ");
  const all = addresses.map((address) => ({ address, family: 4 }));
  if (host !== name) systemLookup(host, options, done);
  else if (addresses[0] !== "hang") done(all.length > 0 ? null : new Error("no name service"), all);
};
Object.assign(dns, { lookup });

function token() {
  if (settings.token === "fail") throw new Error("no token");
  return String(settings.token);
}

/** @type {Record<string, (entity: Entity, timeout: number) => Promise<unknown>>} */
const operations = {
  add: (entity, timeout) => entity.ask("add", 1, { timeout }),
  burst: (entity, timeout) => Promise.all(Array.from({ length: 20 }, () => entity.ask("add", 1, { timeout }))),
  mixed: (entity, timeout) =>
    Promise.all(
      Array.from({ length: 20 }, (_, i) =>
        i % 2 ? client.entity("counter", "other").ask("add", 1) : entity.ask("add", 1, { timeout }),
      ),
    ),
  other: (_, timeout) =>
    Promise.all(Array.from({ length: 20 }, () => client.entity("other", "a").ask("add", 1, { timeout }))),
  route: ({ id }, timeout) => client.askRouter(id, { page: 1 }, { timeout }),
  "route-tell": ({ id }, timeout) => client.tellRouter(id, { page: 1 }, { timeout }).then(() => null),
  "shard-put": ({ id }) => client.putShards("camera", [{ name: id, data: { n: 1 }, require: "gpu" }]).then(() => null),
  async "shard-fields"() {
    await client.putShards("camera", [
      { name: "keep" },
      { name: "clear", data: null, require: null, load: null },
      { name: "pause", paused: true },
      { name: "load", load: { cpu: 0.25, heap_mb: 0 } },
    ]);
    return null;
  },
  async "shard-copy"({ id }) {
    const shards = [];
    for await (const s of client.listShards("camera", { prefix: id })) shards.push(s);
    await client.putShards("camera", shards);
    return null;
  },
  "shard-large": ({ id }) => client.putShards("camera", [{ name: id, data: "x".repeat(32 << 20) }]).then(() => null),
  "shard-delete": ({ id }) => client.deleteShards("camera", [id]).then(() => null),
  "shard-pause": ({ id }) => client.pauseShards("camera", [id]).then(() => null),
  "shard-resume": ({ id }) => client.resumeShards("camera", [id]).then(() => null),
  async "shard-list"({ id }) {
    const rows = [];
    for await (const s of client.listShards("camera", { prefix: id })) {
      rows.push([s.name, s.data, s.state, s.owner ?? ""]);
    }
    return rows;
  },
  page: (entity, timeout) => entity.readLog({ before: "end", limit: 2, timeout }),
  wait: (entity, timeout) => entity.askAndWait("add", 1, { until: (value, reply) => value === reply, timeout }),
  async find({ id }) {
    /** @type {unknown[]} */
    const found = [];
    const query = { equal: [id, null], from: 0, prefix: id, onOutdated: () => found.push("outdated") };
    for await (const match of client.find("counter", "value", query)) found.push(match);
    found.push(await client.count("counter", "value", query));
    return found;
  },
  async edits(entity) {
    /** @type {number[]} */
    const times = [];
    for await (const _ of entity.follow({ onEdited: (at) => times.push(at) })) break;
    return times;
  },
  async resume(entity) {
    const page = await entity.readLog({ after: (await entity.readLog()).cursor });
    for await (const { cursor } of entity.follow({ after: page.cursor })) return cursor;
    return undefined;
  },
  async follow(entity) {
    /** @type {number[]} */
    const seen = [];
    for await (const { position, value } of entity.follow({ after: "end", onTrimmed: (first) => seen.push(-first) })) {
      seen.push(position);
      if (value === "end") break;
    }
    return seen;
  },
};

const addresses = process.argv.slice(2);
const client = new Client({ addresses, token });
for await (const line of createInterface(process.stdin)) {
  const { op, id, timeout } = JSON.parse(line);
  if (["resolve", "token", "work"].includes(op)) {
    if (op === "work" && !settings.work) void new Worker({ addresses, token, type: "poller", name: "w1" }).run();
    settings[op] = id;
    console.log("null");
    continue;
  }
  try {
    console.log(JSON.stringify(await operations[op]?.(client.entity("counter", id), timeout)));
  } catch (error) {
    if (error instanceof UnknownOutcomeError) console.log("unknown");
    else if (error instanceof OverloadedError) console.log("overloaded");
    else if (error instanceof LogReplacedError) console.log("replaced");
    else
      console.log(error instanceof NotDoneError && !(error instanceof BadRequestError) ? "unavailable" : "rejected");
  }
}
client.close();
if (settings.work) process.exit();
