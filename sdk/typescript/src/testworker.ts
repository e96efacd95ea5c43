// Tests a worker's handler. A real Worker runs it, and the kit takes the place of the cluster and of the clock.
// worker/workertest is the same kit in Go.

import { parse, stringify } from "./json.ts";
import { errorText } from "./service/run.ts";
import { type Controls, type Driver, drivers } from "./worker/driver.ts";
import { type Command, decodeReply, type Grant, parseReply, type Report } from "./worker/holder.ts";
import { type Shard, Worker, type WorkerOptions } from "./worker/worker.ts";

const LEASE_MS = 10_000;
/** As large as a real one, which is at least a time in milliseconds. */
const FIRST_EPOCH = 1_800_000_000_000;
const MAX_SHARDS = 100_000;
const MAX_NAME_BYTES = 253;
const MAX_DATA_BYTES = 4096;
const HIDDEN = /(?!\p{Zs}|\p{Join_Control})[\p{C}\p{Z}]/u;
/** A test may mock the global ones. */
const real = { setImmediate, setTimeout, now: performance.now.bind(performance) };

export interface WorkerKitOptions extends Pick<WorkerOptions, "prepare" | "keep" | "linger" | "log"> {
  handle: (shard: Shard) => unknown;
  /** The number of the type's shards, unless it is `named`. */
  shards?: number | undefined;
  named?: boolean | undefined;
  /** How many milliseconds each wait for the handler may take: 10 000. */
  timeout?: number | undefined;
}

/** How a handler has ended. */
export interface HandlerResult {
  reason: "handoff" | "expired" | "aborted" | "failed" | "returned";
  /** What it has thrown. It is absent for an AbortError after the handler was told to stop. */
  error?: unknown;
}

/** One call of the handler. The kit never restarts it: grant the shard again for another. */
export interface HandlerRun {
  /** The shard that the handler has got. */
  readonly shard: Shard;
  /** Waits until the handler of a preparation has called `take`. */
  waitPrepared(): Promise<void>;
  /** Completes the move that `prepare` has begun, whether or not the handler has loaded the shard. */
  grant(): Promise<void>;
  /** Waits until the shard takes requests. Without `prepare`, it does so at once. */
  waitReady(): Promise<void>;
  /** Waits until the worker reports a value for the shard, which it does only while that is ready. */
  waitLoad(metric: string, value: number): Promise<void>;
  /** Lets time pass for the handler's calls of `shard.wait`, and waits until it is in one again, or has ended. */
  advance(ms: number): Promise<void>;
  /** Tells the handler to stop while the shard is still held, and waits for its end. */
  handOff(): Promise<HandlerResult>;
  /** Calls off the move that `prepare` has begun, and waits for the handler's end. */
  abort(): Promise<HandlerResult>;
  /** Waits until the handler has ended, and the worker has released the shard. */
  wait(): Promise<HandlerResult>;
}

/** Of a reply. */
type List = "prepare" | "run" | "stop";

/**
 * One worker and the cluster that it calls. A wait throws if the handler ends first, or after `timeout`. See
 * docs/workers/testing.md.
 */
export class WorkerKit {
  /** For testing requests, with `acquire`. Do not run it. */
  readonly worker: Worker;
  timeout: number;
  readonly #options: WorkerKitOptions;
  readonly #cluster: Cluster;
  /** By name. */
  readonly #numbers = new Map<string, number>();

  constructor(options: WorkerKitOptions) {
    const { handle, named = false, shards = MAX_SHARDS, timeout = 10_000, prepare, keep, linger, log } = options;
    if (typeof handle !== "function") throw new TypeError("the kit needs a handler: give handle");
    if (named === (options.shards !== undefined)) throw new TypeError("give either shards or named: true");
    if (!Number.isInteger(shards) || shards < 1 || shards > MAX_SHARDS) {
      throw new TypeError(`a type cannot have ${shards} shards: want 1 to ${MAX_SHARDS}`);
    }
    this.timeout = timeout;
    this.#options = { ...options };
    this.#cluster = new Cluster(shards, named, () => this.timeout);
    const identity = { addresses: "node.invalid:80", type: "test", name: "test" };
    const call = (shard: Shard) => this.#cluster.runs.get(shard.id)?.call(handle, shard);
    const driven = { ...identity, prepare, keep, linger, log, handle: call };
    drivers.set(driven, this.#cluster);
    this.worker = new Worker(driven);
  }

  /** Gives the worker a number, or a name with its data, and waits until the handler is called. */
  grant(shard: number | string, data?: unknown): Promise<HandlerRun> {
    return this.#start(shard, data, "run");
  }

  /** Begins to move a shard to the worker, and waits until the handler is called. Then grant or abort the run. */
  async prepare(shard: number | string, data?: unknown): Promise<HandlerRun> {
    if (!this.#options.prepare) throw new TypeError("the worker does not prepare shards: set prepare, or grant it");
    return this.#start(shard, data, "prepare");
  }

  /** Lets the worker's lease expire, which loses all its shards, and waits until their handlers have returned. */
  async expire(): Promise<void> {
    const runs = [...this.#cluster.runs.values()];
    for (const run of runs) run.stop("expired", undefined);
    this.#cluster.disconnect(LEASE_MS);
    for (const run of runs) await run.awaitEnd();
  }

  /** Stops the handlers that are left, and waits for them. Throws for their errors that no result has shown. */
  async close(): Promise<void> {
    const runs = [...this.#cluster.runs.values()].filter((run) => !run.stuck);
    for (const run of runs) run.withdraw();
    for (const run of runs) await run.awaitEnd();
    const errors = [...this.#cluster.unseen].flatMap((run) => run.uncheckedError() ?? []);
    this.#cluster.unseen.clear();
    if (errors[0]) throw new Error(errors.map(({ message }) => message).join("\n"), { cause: errors[0].cause });
  }

  async #start(shard: number | string, data: unknown, list: List): Promise<HandlerRun> {
    const run = this.#cluster.named ? this.#describeName(shard, data) : this.#describeNumber(shard, data);
    if (this.#cluster.runs.has(run.id)) {
      throw new TypeError(`shard ${shard} already has a handler: hand it off, or wait for its end`);
    }
    await run.start(list, !this.#options.prepare);
    return run;
  }

  #describeNumber(shard: number | string, data: unknown): Run {
    const { shards } = this.#cluster;
    if (typeof shard !== "number" || data !== undefined) {
      throw new TypeError("the type's shards have numbers: give only a number, or set named: true");
    }
    if (!Number.isInteger(shard) || shard < 0 || shard >= shards) {
      throw new TypeError(`the type has no shard ${shard}: want 0 to ${shards - 1}`);
    }
    return new Run(this.#cluster, shard, String(shard), null);
  }

  #describeName(name: number | string, data: unknown): Run {
    if (typeof name !== "string") throw new TypeError(`the type's shards have names: give a name, not ${name}`);
    if (!name || Buffer.byteLength(name) > MAX_NAME_BYTES || HIDDEN.test(name) || name.trim() !== name) {
      const wanted = `1 to ${MAX_NAME_BYTES} printable bytes, without spaces around them`;
      throw new TypeError(`${JSON.stringify(name.slice(0, 40))} is not a valid name: want ${wanted}`);
    }
    const text = stringify(data ?? null, "data");
    const size = Buffer.byteLength(text);
    if (size > MAX_DATA_BYTES) {
      throw new TypeError(`the data of shard ${name} has ${size} bytes: want at most ${MAX_DATA_BYTES}`);
    }
    const id = this.#numbers.get(name) ?? this.#numbers.size;
    this.#numbers.set(name, id);
    return new Run(this.#cluster, id, name, parse(text));
  }
}

/** Answers the worker's calls, and moves its clock. */
class Cluster implements Driver {
  readonly shards: number;
  readonly named: boolean;
  readonly timeout: () => number;
  /** Those that have not ended. */
  readonly runs = new Map<number, Run>();
  /** Those whose results the test has not got. */
  readonly unseen = new Set<Run>();
  /** The last one given out. */
  epoch = FIRST_EPOCH;
  #revision = 0;
  #time = 0;
  #worker!: Controls;
  /** The call that awaits its reply. */
  #pending: Extract<Command, { kind: "send" }> | undefined;

  constructor(shards: number, named: boolean, timeout: () => number) {
    this.shards = shards;
    this.named = named;
    this.timeout = timeout;
  }

  readonly now = () => this.#time;

  attach(controls: Controls): void {
    this.#worker = controls;
  }

  intercept(command: Command): boolean {
    if (command.kind === "send") this.#pending = command;
    return command.kind === "send" || command.kind === "wait"; // a wait is never answered
  }

  sleep(ms: number, signal: AbortSignal): Promise<void> | undefined {
    if (!(ms > 0) || signal.aborted) return undefined;
    return [...this.runs.values()].find((run) => run.shard?.signal === signal)?.sleep(ms);
  }

  /** Moves the clock to the worker's next call, and answers that. */
  exchange(): void {
    while (!this.#pending) this.#tick();
    const { seq, report } = this.#pending;
    this.#pending = undefined;
    const lists: Record<List | "names", unknown[]> = { prepare: [], run: [], stop: [], names: [] };
    for (const run of this.runs.values()) {
      run.observe(report, this.#worker.load(run.id));
      if (run.list) lists[run.list].push(run.listed);
      if (run.list && this.named) lists.names.push([...run.listed, run.name, run.data]);
    }
    const { shards, named } = this;
    const body = { state: "up", revision: ++this.#revision, lease_ms: LEASE_MS, shards, named, ...lists };
    const reply = parseReply(decodeReply(stringify(body)));
    if (!reply) throw new Error("the kit has made an invalid reply");
    this.#worker.step({ kind: "replied", seq, cluster: "", reply });
  }

  /** Moves the clock by at least so many milliseconds, during which no call is answered. */
  disconnect(ms: number): void {
    const end = this.#time + ms;
    while (this.#time < end) this.#tick();
    this.#pending = undefined;
  }

  #tick(): void {
    this.#time = Math.max(this.#time, this.#worker.next());
    this.#worker.step({ kind: "tick" });
  }
}

class Run implements HandlerRun {
  readonly id: number;
  readonly name: string;
  readonly data: unknown;
  shard!: Shard;
  listed: Grant = [0, 0];
  list: List | undefined;
  /** It has ignored its stop, which has failed the test. */
  stuck = false;
  readonly #cluster: Cluster;
  #prepared = false;
  #ready = false;
  /** As last reported. */
  #load: Record<string, number> = {};
  #returned = false;
  /** The handler has returned, and the worker has released the shard. */
  #ended = false;
  #reason: HandlerResult["reason"] | undefined;
  #thrown: { error: unknown } | undefined;
  /** Of the handler's waits. */
  #time = 0;
  readonly #sleeps = new Set<{ until: number; wake: () => void }>();

  constructor(cluster: Cluster, id: number, name: string, data: unknown) {
    this.#cluster = cluster;
    this.id = id;
    this.name = name;
    this.data = data;
  }

  async waitPrepared(): Promise<void> {
    if (!this.#prepared) await this.#require("prepare");
    await this.#await("prepared", () => this.#prepared || "it must take the shard once it has loaded");
  }

  async grant(): Promise<void> {
    await this.#require("prepare");
    this.#assign("run");
    this.#cluster.exchange();
  }

  async waitReady(): Promise<void> {
    if (!this.#ready) await this.#require("run");
    await this.#await("become ready", () => this.#ready || "it must take the shard, and then say that it is ready");
  }

  waitLoad(metric: string, value: number): Promise<void> {
    const check = () => this.#load[metric] === value || `its last load was ${JSON.stringify(this.#load)}`;
    return this.#await(`reported ${metric} = ${value}`, check);
  }

  async advance(ms: number): Promise<void> {
    if (!Number.isFinite(ms) || ms < 0) throw new TypeError(`cannot advance by ${ms}: want a duration of 0 or more`);
    const end = this.#time + ms;
    const hint = "only the shard's own wait follows the kit's clock";
    for (let count = 1; ; ) {
      await this.#await("waited", () => this.#returned || this.#sleeps.size >= count || hint);
      const [first] = [...this.#sleeps].sort((a, b) => a.until - b.until);
      if (this.#returned || !first || first.until > end) break;
      this.#time = first.until;
      count = this.#sleeps.size;
      first.wake();
    }
    this.#time = end;
  }

  handOff(): Promise<HandlerResult> {
    return this.#end("run");
  }

  abort(): Promise<HandlerResult> {
    return this.#end("prepare");
  }

  async wait(): Promise<HandlerResult> {
    await this.awaitEnd();
    this.#cluster.unseen.delete(this);
    return { reason: this.#reason ?? "returned", ...this.#thrown };
  }

  // The rest is for the kit.

  async awaitEnd(): Promise<void> {
    this.stuck = this.#reason !== undefined; // unless the wait succeeds
    const hint = this.stuck
      ? "it must return when it is told to stop, and requests must release the shard"
      : "nothing has told it to stop";
    await this.#await("ended", () => this.#ended || hint);
    this.stuck = false;
  }

  uncheckedError(): Error | undefined {
    return this.#ended && this.#thrown ? this.#endedError(", and the test has not checked its result") : undefined;
  }

  start(list: List, ready: boolean): Promise<void> {
    this.#ready = ready;
    this.#assign(list);
    this.#cluster.runs.set(this.id, this);
    this.#cluster.unseen.add(this);
    return this.#await("started", () => this.shard !== undefined || "an earlier one may still run");
  }

  /** Calls the user's handler, and records its end. */
  async call(handle: (shard: Shard) => unknown, shard: Shard): Promise<void> {
    if (this.shard) return; // a restart, until the next reply stops the shard
    this.shard = shard;
    try {
      await handle(shard);
    } catch (error) {
      if (!(shard.signal.aborted && error instanceof Error && error.name === "AbortError")) this.#thrown = { error };
      throw error;
    } finally {
      this.#returned = true;
    }
  }

  sleep(ms: number): Promise<void> {
    const { signal } = this.shard;
    return new Promise((resolve) => {
      const wake = () => {
        this.#sleeps.delete(sleep);
        signal.removeEventListener("abort", wake);
        resolve();
      };
      const sleep = { until: this.#time + ms, wake };
      this.#sleeps.add(sleep);
      signal.addEventListener("abort", wake);
    });
  }

  /** Hands off a shard, or aborts its preparation. */
  withdraw(): void {
    if (this.list === "prepare") this.stop("aborted", undefined);
    else this.stop("handoff", "stop");
  }

  /** Moves the shard to a list, unless the handler has ended by itself or been told to stop. */
  stop(reason: HandlerResult["reason"], list: List | undefined): void {
    if (this.#returned || this.#reason) return;
    this.#reason = reason;
    this.list = list;
  }

  observe({ running, busy, preparing, prepared }: Report, load: Record<string, number>): void {
    const has = (grants: Grant[]) => grants.some(([id]) => id === this.id);
    this.#prepared ||= has(prepared);
    if (has(running) && !this.#returned) {
      this.#ready = true;
      this.#load = load;
    }
    if (!this.#returned) return;
    if (!this.#reason && this.list === "prepare") {
      this.#thrown ??= { error: new Error("the handler has returned before it took the shard") };
    }
    this.#reason ??= this.#thrown ? "failed" : "returned";
    this.#ended = ![running, busy, preparing, prepared].some(has);
    if (this.list === "run") this.list = "stop";
    if (!this.#ended) return;
    this.list = undefined;
    this.#cluster.runs.delete(this.id);
  }

  async #end(list: List): Promise<HandlerResult> {
    if (!this.#returned) await this.#require(list);
    this.withdraw();
    return this.wait();
  }

  /** Throws unless the handler runs, and its shard is in a list. */
  async #require(list: List): Promise<void> {
    if (this.#returned) {
      await this.wait();
      throw this.#endedError("");
    }
    if (this.list === list) return;
    if (this.list === "prepare") throw new TypeError(`shard ${this.name} is only being prepared: grant it first`);
    throw new TypeError(`shard ${this.name} is not being prepared: prepare it instead of granting it`);
  }

  #endedError(rest: string): Error {
    const outcome = this.#thrown ? `${this.#reason}: ${errorText(this.#thrown.error)}` : this.#reason;
    const text = `the handler of shard ${this.name} has ended (${outcome})${rest}`;
    return new Error(text, this.#thrown && { cause: this.#thrown.error });
  }

  /** Lists the shard with a new epoch. */
  #assign(list: List): void {
    this.listed = [this.id, ++this.#cluster.epoch];
    this.list = list;
  }

  /** Answers the worker's calls until `check` gives true, instead of a hint for the error. */
  async #await(what: string, check: () => true | string): Promise<void> {
    const timeout = this.#cluster.timeout();
    const deadline = real.now() + timeout;
    for (let attempt = 0; ; attempt++) {
      const late = real.now() > deadline;
      this.#cluster.exchange();
      const hint = check();
      if (hint === true) return;
      if (this.#ended) {
        this.#cluster.unseen.delete(this);
        throw this.#endedError(`, and has not ${what}`);
      }
      if (late) throw new Error(`the handler of shard ${this.name} has not ${what} within ${timeout} ms: ${hint}`);
      const { setImmediate, setTimeout } = real;
      await new Promise((resolve) => (attempt < 3 ? setImmediate(resolve) : setTimeout(resolve, 1)));
    }
  }
}
