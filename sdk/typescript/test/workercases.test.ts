// Runs sdk/conformance/workers/cases.json, with virtual timers and clocks, and scripted nodes behind http.request.

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { readFileSync } from "node:fs";
import http from "node:http";
import { type TestContext, test } from "node:test";
import { setImmediate as nextPass } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { NotHeldError, ReplacedError, type Shard, Worker, type WorkerOptions } from "../src/index.ts";

const NODES = ["n1.invalid", "n2.invalid", "n3.invalid"];

type Call = Record<"running" | "busy" | "failed" | "preparing" | "prepared", number[][]> &
  Record<"names" | "prepares", boolean> &
  Record<"id" | "state" | "error" | "unhealthy" | "digest", string> & { seen: number; load: Record<string, number[]> };

interface Answer {
  reply?: { revision?: number; run?: number[][]; stop?: number[][]; prepare?: number[][] };
  status?: number;
  body?: string;
  hang?: boolean;
  delay_ms?: number;
  cluster?: string;
}

interface Step {
  answer?: Answer[];
  node?: "current" | "next";
  wait_status?: number;
  call?: Partial<Call>;
  exit?: string;
  within_ms?: number;
  sleep_ms?: number;
  never?: Partial<Call>;
  min_calls?: number;
  max_calls?: number;
  max_waits?: number;
  held?: number[][];
  working?: number[][];
  shards?: unknown[][];
  starts?: number;
  take?: string;
  do?: string;
  shard?: number;
  value?: number;
  key?: string;
  fails?: boolean;
}

interface Handler {
  shard: Shard;
  blocked: boolean;
  take?: string;
  end(error?: Error): void;
}

const matches = (pattern: Partial<Call>) => (call: Call) => isDeepStrictEqual(call, { ...call, ...pattern });

/** Plays the nodes and the user's program. */
class Runner {
  now = 0;
  /** By how much the wall clock is ahead. */
  wall = 1e12;
  readonly worker: Worker;
  readonly handlers: Handler[] = [];
  readonly lines: string[] = [];
  readonly #timers = new Set<{ at: number; fire: () => void }>();
  readonly #calls: Call[] = [];
  readonly #overrides = new Map<string, Answer>();
  readonly #lingers: boolean;
  readonly #prepares: boolean;
  #answers: Answer[] = [{ hang: true }];
  #waitStatus = 0;
  #pollWait = () => {};
  #node = "";
  #cursor = 0;
  #waits = 0;
  #spent = 0;
  #sick = false;
  #release = () => {};
  #running: Promise<unknown> | undefined;
  #exit: string | undefined;

  constructor(t: TestContext, options: Partial<WorkerOptions>) {
    const replace = (target: object, name: string, value: unknown) => {
      const before = Reflect.get(target, name);
      Reflect.set(target, name, value);
      t.after(() => Reflect.set(target, name, before));
    };
    replace(performance, "now", () => this.now);
    replace(Date, "now", () => this.now + this.wall);
    replace(globalThis, "setTimeout", (fire: () => void, ms: number) => {
      const timer = { at: this.now + Math.max(ms, 1), fire };
      this.#timers.add(timer);
      return timer;
    });
    replace(globalThis, "clearTimeout", (timer: never) => this.#timers.delete(timer));
    replace(http, "request", (request: http.RequestOptions) => this.#request(request));
    this.#lingers = Boolean(options.linger);
    this.#prepares = Boolean(options.prepare);
    this.worker = new Worker({
      ...{ addresses: NODES, token: "secret", type: "poller", name: "w1", signals: false },
      log: (line) => this.lines.push(line),
      handle: options.onChange ? undefined : (shard) => this.#handle(shard),
      health: () => assert.ok(!this.#sick, "sick"),
      ...options,
    });
  }

  #handle(shard: Shard): Promise<void> {
    return new Promise((resolve, reject) => {
      const handler = { shard, blocked: false, end: (error?: Error) => (error ? reject(error) : resolve()) };
      this.handlers.push(handler);
      shard.signal.addEventListener("abort", () => handler.blocked || resolve());
    });
  }

  latest(id: number | undefined): Handler {
    return this.handlers.filter(({ shard }) => shard.id === id).at(-1) ?? assert.fail("no handler");
  }

  #grants(meets: (shard: Shard) => boolean): number[][] {
    const shards = this.handlers.map(({ shard }) => shard).filter(meets);
    return shards.sort((a, b) => a.id - b.id).map(({ id, epoch }) => [id, epoch]);
  }

  #request({ hostname, method, path, headers }: http.RequestOptions): EventEmitter {
    const request = new EventEmitter();
    const respond = ({ reply, status = 200, body = "", cluster = "ours" }: Answer) => {
      const response = Object.assign(new EventEmitter(), {
        statusCode: status,
        headers: { "drover-cluster": cluster },
      });
      request.emit("response", response);
      const text = reply ? JSON.stringify({ state: "up", shards: 16, lease_ms: 10_000, ...reply }) : body;
      response.emit("data", Buffer.from(text));
      response.emit("end");
      request.emit("close");
    };
    const end = (body: string) => {
      const sent = headers as Record<string, string>;
      assert.equal(sent.Authorization, "Bearer secret");
      if (method === "GET") return this.#wait(String(hostname), String(path), sent["Drover-Worker"], respond);
      const call: Call = { digest: "", ...JSON.parse(body) };
      assert.equal(path, "/workers/poller");
      if (call.seen > 0) assert.equal(sent["Drover-Cluster"], "ours");
      const answer = this.#call(String(hostname), call);
      if (!answer.hang) this.#timers.add({ at: this.now + (answer.delay_ms ?? 0), fire: () => respond(answer) });
    };
    return Object.assign(request, { end, destroy: () => request.emit("close") });
  }

  #call(node: string, call: Call): Answer {
    const listed = [...call.running, ...call.busy].map(String);
    const last = this.#calls.at(-1) ?? call;
    assert.match(call.id, /^[\w-]{16,64}$/);
    assert.equal(call.id, last.id);
    const everything = [...listed, ...call.failed, ...call.preparing, ...call.prepared].map(String);
    assert.equal(new Set(everything).size, everything.length);
    assert.deepEqual([call.names, call.prepares], [true, this.#prepares]);
    if (call.digest) assert.ok(everything.length === 0 && !call.state);
    else assert.ok(Object.values(call.load).every((values) => values.length === call.running.length));
    assert.ok(call.state === "gone" ? listed.length === 0 : last.state !== "gone", "gone is final");
    const held = this.#lingers || call.digest ? [] : this.#grants((shard) => shard.held);
    for (const grant of held) assert.ok(listed.includes(String(grant)), "a held shard is acknowledged");
    this.#spent = Math.max(this.#spent, this.now) + 100;
    assert.ok(this.#spent - this.now <= 2000, "over 10 calls a second, after a burst of 20");
    this.#calls.push(call);
    this.#node = node;
    return this.#overrides.get(node) ?? (this.#answers.length > 1 ? this.#answers.shift() : this.#answers[0]) ?? {};
  }

  #wait(node: string, path: string, id: string | undefined, respond: (answer: Answer) => void): void {
    const [, after, timeout] = /^\/workers\/poller\?after=(\d+)&timeout=(\d+)ms$/.exec(path) ?? [];
    assert.ok(timeout, path);
    this.#waits++;
    assert.equal(id, this.#calls[0]?.id);
    let deadline = this.now + Number(timeout);
    this.#timers.add({ at: deadline, fire: () => {} });
    this.#pollWait = () => {
      const answer = this.#overrides.get(node) ?? this.#answers[0];
      if (answer?.hang) deadline = Infinity;
      if (!this.#waitStatus && (answer?.reply?.revision ?? 0) <= Number(after) && this.now < deadline) return;
      this.#pollWait = () => {};
      respond({ status: this.#waitStatus || 204 });
    };
  }

  /** Lets time pass until the condition holds, and reports whether it does. */
  async #advance(ms: number, condition = () => false): Promise<boolean> {
    const end = this.now + ms;
    for (;;) {
      await nextPass();
      this.#pollWait();
      await nextPass();
      if (condition()) return true;
      const [timer] = [...this.#timers].sort((a, b) => a.at - b.at);
      this.now = Math.max(this.now, Math.min(timer?.at ?? end, end));
      if (!timer || timer.at > end) return false;
      this.#timers.delete(timer);
      timer.fire();
    }
  }

  async play(...steps: Step[]): Promise<void> {
    for (const step of steps) {
      if (!step.answer && !step.wait_status) this.#running ??= this.#run();
      await this.#step(step, `${JSON.stringify(step)}, after ${JSON.stringify(this.#calls.slice(-3))}`);
      await this.#advance(0);
    }
  }

  async #run(): Promise<void> {
    this.#exit = await this.worker.run().then(
      () => "left",
      (error) => (error instanceof ReplacedError ? "replaced" : "error"),
    );
  }

  async #step(step: Step, where: string): Promise<void> {
    const { answer, call, within_ms: within = 500 } = step;
    if (answer && step.node) {
      const index = NODES.indexOf(this.#node) + Number(step.node === "next");
      this.#overrides.set(NODES[index % 3] ?? "", answer[0] ?? {});
    } else if (answer) {
      this.#answers = [...answer];
      this.#overrides.clear();
    } else if (step.wait_status) {
      this.#waitStatus = step.wait_status;
    } else if (call) {
      const find = () => this.#calls.slice(this.#cursor).findIndex(matches(call));
      assert.ok(await this.#advance(within, () => find() >= 0), where);
      this.#cursor += find() + 1;
    } else if (step.exit) {
      await this.#advance(within, () => this.#exit !== undefined);
      assert.equal(this.#exit, step.exit, where);
    } else if (step.sleep_ms) {
      const [before, waits] = [this.#calls.length, this.#waits];
      await this.#advance(step.sleep_ms);
      assert.ok(this.#waits - waits <= (step.max_waits ?? Infinity), where);
      const calls = this.#calls.slice(before);
      this.#cursor = this.#calls.length;
      assert.ok(calls.length >= (step.min_calls ?? 0) && calls.length <= (step.max_calls ?? Infinity), where);
      assert.ok(!(step.never && calls.some(matches(step.never))) && !this.#exit, where);
    } else if (step.held) {
      const [held, working] = [this.#grants((shard) => shard.held), this.#grants((shard) => !shard.signal.aborted)];
      assert.deepEqual([held, working], [step.held, step.working ?? working], where);
    } else if (step.shards) {
      const working = this.handlers.map(({ shard }) => shard).filter(({ signal }) => !signal.aborted);
      const shards = working.sort((a, b) => a.id - b.id).map(({ id, name, data }) => [id, name, data]);
      assert.deepEqual([shards, this.handlers.length], [step.shards, step.starts], where);
    } else if (step.take) {
      assert.equal(this.latest(step.shard).take, step.take, where);
    } else {
      await this.#do(step);
    }
  }

  async #do({ do: action, shard, value = 0, key = "", fails }: Step): Promise<void> {
    const handler = () => this.latest(shard);
    if (action === "take") {
      const taker = Object.assign(handler(), { take: "waiting" });
      void taker.shard.take().then((taken) => Object.assign(taker, { take: taken ? "granted" : "refused" }));
    } else if (action === "look up") {
      const found = [this.worker.shardOf(key), handler().shard.contains(key)];
      assert.deepEqual(found, fails ? [undefined, false] : [shard, true]);
    } else if (action === "ready") handler().shard.ready();
    else if (action === "wait") void handler().shard.wait(0);
    else if (action === "block") handler().blocked = true;
    else if (action === "unblock" || action === "return") handler().end();
    else if (action === "fail") handler().end(new Error("broken"));
    else if (action === "load") handler().shard.setLoad("cost", value);
    else if (action === "sicken" || action === "recover") this.#sick = action === "sicken";
    else if (action === "release") this.#release();
    else if (action === "leave") this.worker.leave();
    else if (action !== "acquire") assert.fail(`unknown action ${action}`);
    else if (fails) await assert.rejects(this.worker.acquire(key, Boolean), NotHeldError);
    else {
      const request = new Promise<void>((resolve) => {
        this.#release = resolve;
      });
      // A rejection fails the test.
      void this.worker.acquire(key, (held) => (held.contains(key) ? request : assert.fail()));
    }
  }
}

for (const { name, options = {}, steps } of JSON.parse(readFileSync("../conformance/workers/cases.json", "utf8"))) {
  const { keep, prepare, linger_ms: linger, leave_timeout_ms: leaveTimeout } = options;
  test(name, (t) => new Runner(t, { keep, prepare, linger, leaveTimeout }).play(...steps));
}

const grants = (epoch: number, ...ids: number[]) => ids.map((id) => [id, epoch]);
const lease = (revision: number, run: number[][], stop: number[][] = []) => ({
  answer: [{ reply: { revision, run, stop } }],
});

async function running(t: TestContext, options: Partial<WorkerOptions> = {}): Promise<[Runner, Shard]> {
  const runner = new Runner(t, options);
  await runner.play(lease(5, grants(12, 1)), { call: { running: grants(12, 1) } });
  return [runner, runner.handlers[0]?.shard ?? assert.fail()];
}

test("onChange gets each set once, and a failure fails only new shards", async (t) => {
  const sets: string[] = [];
  const runner = new Runner(t, {
    async onChange(shards) {
      sets.push(shards.map(({ id }) => id).join());
      await new Promise((resolve) => setTimeout(resolve, 100));
      if (shards.some(({ id }) => id === 7)) throw new Error(`x${"é".repeat(1000)}`);
    },
  });
  await runner.play(
    lease(5, grants(12, 11, 1)),
    { sleep_ms: 50 },
    { do: "acquire", key: "user-42", fails: true },
    { call: { running: grants(12, 1, 11) } },
    { do: "acquire", key: "user-42" },
    lease(6, grants(12, 11), grants(12, 1)),
    { sleep_ms: 5000 },
  );
  assert.deepEqual(sets, ["1,11"], "the handoff waits for the request");
  await runner.play({ do: "release" }, { call: { running: grants(12, 11), busy: [] } }, lease(7, grants(12, 7, 11)), {
    call: { running: grants(12, 11), failed: grants(12, 7), error: `x${"é".repeat(511)}` },
  });
  assert.deepEqual(sets, ["1,11", "11", "7,11", "11"]);
});

test("a request is told to stop before the handler", async (t) => {
  const [runner, { signal }] = await running(t);
  await runner.worker.acquire("user-42", async (shard) => {
    assert.deepEqual([runner.worker.shardOf("user-42"), shard.contains("user-42")], [1, true]);
    const waited = shard.wait();
    await runner.play(lease(6, [], grants(12, 1)), { sleep_ms: 100 });
    assert.deepEqual([await waited, shard.held, signal.aborted], [false, true, false]);
  });
  await runner.play({ call: { running: [], busy: [] } });
});

test("data is exact and private, and costs no lease however deep", async (t) => {
  const large = 2n ** 70n + 1n;
  const head = '"state":"up","revision":5,"shards":100000,"lease_ms":10000,"named":true,"run":[[1,9],[2,9],[3,9]]';
  const names = `[1,9,"a",{"n":[${large},0.1]}],[2,9,"]",${"[".repeat(2048)}${"]".repeat(2048)}],[3,9,"c",${large}]`;
  const runner = new Runner(t, {});
  await runner.play({ answer: [{ body: `{${head},"names":[${names}]}` }] }, { sleep_ms: 100 });
  assert.equal(runner.latest(3).shard.data, large);
  Object.assign(runner.latest(1).shard.data as object, { n: 0 });
  await runner.play({ do: "return", shard: 1 }, { sleep_ms: 200 }, { held: grants(9, 1, 2, 3) });
  assert.deepEqual(runner.latest(1).shard.data, { n: [large, 0.1] });
});

test("a handler that prepares cannot wait before it takes", async (t) => {
  const runner = new Runner(t, { prepare: true });
  await runner.play({ answer: [{ reply: { revision: 5, prepare: grants(12, 1) } }] }, { sleep_ms: 100 });
  await assert.rejects(runner.latest(1).shard.wait(0), /take/);
  assert.throws(() => new Worker({ addresses: NODES, type: "t", name: "w1", onChange() {}, prepare: true }), /handle/);
});

test("bad loads are ignored, and logged once", async (t) => {
  const [runner, shard] = await running(t);
  for (const value of [-1, Number.NaN, 2 ** 44]) shard.setLoad("a", value);
  for (const metric of ["", "a\n", "\ud800", "a".repeat(254), ..."bcdef"]) shard.setLoad(metric, 1);
  await runner.play({ call: { load: { b: [1], c: [1], d: [1], e: [1] } }, within_ms: 4000 });
  assert.equal(runner.lines.length, 1);
});

for (const [reason, health] of [
  ["not returned within 5 s", () => new Promise(() => {})],
  ["returned false", async () => false],
] as const) {
  test(`a health check that has ${reason} fails`, (t) =>
    new Runner(t, { health }).play({ call: { unhealthy: `the health check has ${reason}` }, within_ms: 6000 }));
}

for (const [fault, clock] of [
  ["a blocked event loop", "now"],
  ["a suspension", "wall"],
] as const) {
  test(`${fault} ends the hold at once, and is logged`, async (t) => {
    const [runner, shard] = await running(t);
    runner.wall -= 3_600_000; // to set the clock back extends nothing
    assert.equal(shard.held, true);
    runner[clock] += 10_000;
    assert.equal(shard.held, false);
    await runner.play({ sleep_ms: 500 }, { held: grants(12, 1), working: grants(12, 1) });
    assert.equal(shard.held, false);
    assert.match(runner.lines.join(), /lost without a handoff, because the event loop was blocked .* for 10\.\d s/);
  });
}
