// The state machine of a worker: when to call, which shards to start and stop, and whether one is held. It does no I/O
// and reads no clock. It follows docs/workers/protocol.md, whose safety rules the comments cite, and
// internal/worker/holder, which gives the reasons for the constants. Times are in milliseconds.

import { DroverError } from "../errors.ts";
import { isObject, parse } from "../json.ts";
import { ReplacedError } from "./errors.ts";

const MAX_SHARDS = 100_000;
/** In one call. */
const MAX_GRANTS = 40_000;
const MAX_REASON_BYTES = 1024;

const MAX_LEASE = 3_600_000;
/** Between renewals. */
const MAX_INTERVAL = 5000;
const RENEWALS_PER_WAIT = 4;
const MAX_WAIT = 14_000;
/** On which nodes end waits. */
const GRID = 250;
const MIN_TIMEOUT = 250;
const MAX_TIMEOUT = 3500;
const GONE_TIMEOUT = 1000;
const MIN_BACKOFF = 50;
const MAX_BACKOFF = 1000;
const THROTTLED_BACKOFF = 100;
/** How long news waits for more news. */
const COALESCE = 5;
/** A worker makes one call in CALL_COST, and may be CALL_BURST ahead. */
const CALL_COST = 110;
const CALL_BURST = 1760;
/** After a slower reply, news waits for SLOW_FACTOR times the excess. */
const SLOW_REPLY = 150;
const SLOW_FACTOR = 8;
/** So many calls in a row that time out are more likely slow than lost. */
const SLOW_TIMEOUTS = 3;
/** With another node, before the worker tries its own again. */
const AWAY_TIME = 60_000;
const MIN_RESTART = 100;
const MAX_RESTART = 10_000;
/** It keeps the timers of thousands of shards from causing a scan each. */
const SCAN_INTERVAL = 20;
/** For the last shards to end, and for the reply to the last call. */
const EXIT_TIMEOUT = 5000;

export type Grant = readonly [shard: number, epoch: number];

/** The name is empty unless the type is named. The data is JSON. */
export type Description = Readonly<{ name: string; data: string }>;

const UNNAMED: Description = { name: "", data: "null" };
const STRING_OR_BRACKET = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]/g;

export interface Report {
  seen: number;
  names: true;
  prepares: boolean;
  state: "" | "leaving" | "gone";
  running: Grant[];
  busy: Grant[];
  preparing: Grant[];
  prepared: Grant[];
  failed: Grant[];
  error: string;
  unhealthy: string;
  /** It is sent in place of `running`. */
  digest?: string;
}

export interface Reply {
  digest?: string;
  state: string;
  detail: string;
  revision: number;
  shards: number;
  lease: number;
  run: Grant[];
  stop: Grant[];
  prepare: Grant[];
  named: boolean;
  /** By the grant as a string. */
  names: Map<string, Description>;
}

/**
 * A send abandons the call in flight, and the wait unless it keeps that. A wait abandons the wait in flight. No shard
 * is started again before it has ended. A preparation is not held, and has the present owner's grant until it is
 * promoted.
 */
export type Command =
  | { kind: "send"; seq: number; node: number; cluster: string; report: Report; keepsWait: boolean }
  | { kind: "wait"; seq: number; node: number; cluster: string; after: number; timeout: number }
  | { kind: "start"; grant: Grant; shards: number; description: Description; preparation: boolean }
  | { kind: "promote"; grant: Grant }
  | { kind: "stop"; grant: Grant; lost: boolean }
  | { kind: "exit"; error: Error | undefined };

/** Once a shard has ended without a stop, it has failed, or is started again if `failure` is empty. */
export type Event =
  | { kind: "tick" | "leave" }
  | { kind: "replied"; seq: number; cluster: string; reply: Reply }
  | { kind: "failed"; seq: number; status: number; cluster: string; error: Error }
  | { kind: "waited"; seq: number; failed: boolean }
  | { kind: "prepared" | "started"; grant: Grant }
  | { kind: "ended"; grant: Grant; failure: string }
  | { kind: "checked"; unhealthy: string };

export interface HolderOptions {
  nodes: number;
  /** The index of the node to prefer. */
  home: number;
  keep: boolean;
  linger: number;
  leaveTimeout: number;
  prepare: boolean;
}

/**
 * Parses JSON, but leaves an array or object that is a name's data as text, in an array of one. So it can be compared
 * whatever its depth, and a handler cannot change it for the next.
 */
export function decodeReply(text: string): unknown {
  let [quoted, depth, done] = ["", 0, 0];
  for (const { 0: token, index } of text.includes('"names"') ? text.matchAll(STRING_OR_BRACKET) : []) {
    if ("[{".includes(token) && ++depth === 4) {
      quoted += text.slice(done, index);
      done = index;
    } else if ("]}".includes(token) && --depth === 3) {
      quoted += JSON.stringify([text.slice(done, index + 1)]);
      done = index + 1;
    }
  }
  return parse(quoted + text.slice(done));
}

/** Returns undefined for a reply that cannot be followed, because it would make every later call invalid. */
export function parseReply(body: unknown): Reply | undefined {
  if (!isObject(body) || typeof body.state !== "string" || !body.state) return undefined;
  const { state, revision = 0, shards, lease_ms: lease = 0 } = body;
  const [detail, run, stop] = [typeof body.detail === "string" ? body.detail : "", body.run ?? [], body.stop ?? []];
  const [prepare, named, described] = [body.prepare ?? [], body.named === true, body.names ?? []];
  const names = new Map<string, Description>();
  const common = { state, detail, named, names };
  if (lease === 0) return { ...common, revision: 0, shards: 0, lease, run: [], stop: [], prepare: [] }; // rule 6
  if (!isWhole(lease, 1) || !isWhole(revision, 0) || !isWhole(shards, 1, MAX_SHARDS)) return undefined;
  if (!isGrants(run) || !isGrants(stop) || !isGrants(prepare) || !Array.isArray(described)) return undefined;
  for (const entry of described) {
    const [id, epoch, name, data] = Array.isArray(entry) ? entry : [];
    if (typeof name !== "string" || !name || data === undefined) return undefined;
    const text = Array.isArray(data) ? data[0] : typeof data === "string" ? JSON.stringify(data) : String(data);
    names.set(String([id, epoch]), { name, data: text });
  }
  const digest = typeof body.digest === "string" ? body.digest : "";
  return { ...common, revision, shards, lease, run, stop, prepare, digest };
}

function isWhole(value: unknown, least: number, most = Number.MAX_SAFE_INTEGER): value is number {
  return typeof value === "number" && Number.isInteger(value) && value >= least && value <= most;
}

function isGrants(list: unknown): list is Grant[] {
  return (
    Array.isArray(list) && list.every((g) => g?.length === 2 && isWhole(g[0], 0, MAX_SHARDS - 1) && isWhole(g[1], 1))
  );
}

/** Only one epoch of a shard runs at a time. The fields after `phase` describe the last start. */
class ShardState {
  /** As run or else prepare has it. */
  wanted: Grant | undefined;
  /** A shard that lingers runs although its stop has been acknowledged. One that restarts has ended early. */
  phase: "idle" | "preparing" | "prepared" | "starting" | "running" | "lingering" | "stopping" | "restarting" = "idle";
  grant: Grant = [0, 0];
  /** Of the type's shards. */
  count = 0;
  since = 0;
  /** The end of lingering or restarting. */
  until = 0;
  /** The last wait before a restart. */
  backoff = 0;
  /** It has been unlisted or without a lease, so it is never held again. */
  lost = false;
  /** It has lingered, so calls leave it out. */
  acknowledged = false;
  description = UNNAMED;
  /** It has not been promoted, so the grant is the present owner's. */
  preparation = false;
}

/**
 * Pass each event to `step`, and carry out the commands in order. Pass a tick first, and when the time of `next` has
 * come. A late tick delays calls and stops, but never extends a hold.
 */
export class Holder {
  readonly #options: HolderOptions;
  #now = -Infinity;
  #out: Command[] = [];

  // From the last reply.
  state = "";
  detail = "";
  /** It had no lease. */
  #denied = false;

  // From the last reply with a lease.
  /** Of the type's shards. */
  count = 0;
  named = false;
  lease = 0;
  #seen = 0;
  #expiry = -Infinity;
  /** By the grant as a string. */
  #listed = new Map<string, "run" | "stop" | "prepare">();
  /** The grants in run and stop. */
  #owned = 0;
  /** Of the grants that are listed or had not ended, by the grant as a string. */
  readonly #descriptions = new Map<string, Description>();
  /** Shards may run: the lease had not expired at the last step, or `keep` extends it. */
  #leased = false;

  /** Those that are wanted or have not ended. */
  readonly #shards = new Map<number, ShardState>();
  /** The shards that are not idle. */
  #active = 0;
  /** When a backoff or a linger ends. */
  #scanAt = Infinity;
  readonly #failed = new Map<string, Grant>();
  #failure = "";
  #unhealthy = "";

  // At most one send and one wait are in flight.
  #seq = 0;
  #calling = false;
  #waitSeq = 0;
  #waiting = false;
  #waitEnd = -Infinity;
  /** Of the last reply, if the next call may use it. */
  #digest = "";
  /** Of the last call. */
  #sentDigest = "";
  /** The last call has renewed the lease, and no wait has followed it. */
  #mayWait = false;
  /** The last call said so. */
  #gone = false;
  #sentAt = -Infinity;
  #deadline = -Infinity;
  /** The last call that had a reply, and the timeouts since. */
  #took = 0;
  #timeouts = 0;
  /** Of the next renewal or retry. */
  #dueAt = -Infinity;
  /** Of a call with news. */
  #promptAt = Infinity;
  /** No call is sent earlier. */
  #retryAt = -Infinity;
  /** When the calls so far are paid for. */
  #spent = -Infinity;
  #backoff = 0;
  #waitBackoff = 0;
  #node = 0;
  #returnAt = -Infinity;
  #cluster = "";
  /** The nodes that have answered for another cluster since the last reply. */
  readonly #foreign = new Set<number>();

  // While a worker leaves, it follows the leader. When it quits, it stops what is left and says that it is gone.
  #quitAt = Infinity;
  #exitAt = Infinity;
  /** The attempts that are left to say that it is gone. */
  #farewell: number;
  #error: Error | undefined;
  exited = false;

  constructor(options: HolderOptions) {
    this.#options = options;
    this.#farewell = Math.max(options.nodes, 3);
  }

  step(now: number, event: Event): Command[] {
    if (this.exited) return [];
    this.#now = now;
    this.#out = [];
    this.#checkLease(); // first, so that a hold that has expired is never revived
    if (event.kind === "replied") this.#onReply(event.seq, event.cluster, event.reply);
    else if (event.kind === "failed") this.#onFailure(event.seq, event.cluster, event.status, event.error);
    else if (event.kind === "waited") this.#onWaitEnded(event.seq, event.failed);
    else if (event.kind === "prepared") this.#advance(event.grant, "preparing", "prepared");
    else if (event.kind === "started") this.#advance(event.grant, "starting", "running");
    else if (event.kind === "ended") this.#onEnded(event.grant, event.failure);
    else if (event.kind === "checked") this.#onHealth(event.unhealthy);
    else if (event.kind === "leave") this.#onLeave();
    if (now >= this.#scanAt) this.#reconcileAll();
    if (this.#calling && now >= this.#deadline) {
      this.#timeouts++;
      this.#onFailure(this.#seq, "");
    }
    this.#checkExit();
    if (!this.exited) this.#communicate();
    return this.#out;
  }

  next(): number {
    const expiry = this.#leased && this.#expiry > this.#now ? this.#expiry : Infinity;
    return Math.min(this.#scanAt, this.#quitting ? this.#exitAt : this.#quitAt, this.#nextCall(), expiry);
  }

  held([id, epoch]: Grant, now: number): boolean {
    const shard = this.#shards.get(id);
    if (this.exited || shard?.grant[1] !== epoch || shard.lost || shard.preparation) return false;
    if (shard.phase === "idle" || shard.phase === "restarting") return false;
    return shard.acknowledged ? now < shard.until : this.#covered(now);
  }

  /** Reports whether a shard may take new work: it is held, has started, and need not stop. */
  serving(grant: Grant, now: number): boolean {
    const phase = this.#shards.get(grant[0])?.phase;
    return (phase === "running" || phase === "lingering") && this.held(grant, now);
  }

  // The lease and the exit.

  get #leaving(): boolean {
    return this.#quitAt < Infinity;
  }

  get #quitting(): boolean {
    return this.#exitAt < Infinity;
  }

  /** Reports whether the listed shards may be held. */
  #covered(now: number): boolean {
    return now < this.#expiry || (this.#options.keep && !this.#denied && !this.#leaving);
  }

  #checkLease(): void {
    if (!this.#leased || this.#covered(this.#now)) return;
    this.#leased = false;
    this.#reconcileAll();
  }

  #onHealth(unhealthy: string): void {
    if (!unhealthy !== !this.#unhealthy) this.#callSoon(); // a reason that is only reworded waits for the renewal
    this.#unhealthy = clip(unhealthy);
  }

  #onLeave(): void {
    if (this.#leaving) return;
    this.#quitAt = this.#now + this.#options.leaveTimeout;
    this.#callSoon();
    this.#checkLease();
    this.#reconcileAll(); // preparations end
  }

  #quit(error?: Error): void {
    if (this.#quitting) return;
    this.#error = error;
    this.#exitAt = this.#now + EXIT_TIMEOUT + this.#options.linger;
    this.#reconcileAll();
    this.#callSoon();
  }

  #checkExit(): void {
    if (this.state === "replaced" && (this.#denied || this.#owned === 0)) {
      this.#quit(new ReplacedError("another process has taken this worker's name: give each process its own name"));
    } else if (this.#leaving && (!this.#leased || this.#owned === 0 || this.#now >= this.#quitAt)) {
      this.#quit();
    }
    if (this.#seq === 0 && this.#quitting) this.#farewell = 0; // nobody knows of this worker
    if (this.#now < this.#exitAt && (this.#farewell > 0 || this.#active > 0)) return;
    if ([...this.#shards.values()].some((shard) => shard.phase !== "idle" && !shard.preparation)) {
      const text = "some shards have not stopped in time: make their code return when it is told to stop";
      if (this.#error) this.#error.message += `; ${text}`;
      else this.#error = new DroverError(text);
    }
    this.exited = true;
    this.#out.push({ kind: "exit", error: this.#error });
  }

  // Calls.

  #callSoon(): void {
    this.#promptAt = Math.min(this.#promptAt, this.#now + COALESCE);
  }

  /** Returns when the call in flight times out, or else when the next one is due. */
  #nextCall(): number {
    if (this.#farewell === 0) return Infinity;
    if (this.#calling) return this.#deadline;
    const ending = this.#leaving || this.#quitting; // it then has little time
    const newsAt = ending ? -Infinity : this.#sentAt + SLOW_FACTOR * Math.max(this.#took - SLOW_REPLY, 0);
    return Math.max(Math.min(this.#dueAt, Math.max(this.#promptAt, newsAt)), this.#retryAt, this.#spent - CALL_BURST);
  }

  /** Sends a call if one is due, and otherwise waits for changes until then. */
  #communicate(): void {
    if (this.#calling || this.#farewell === 0) return;
    if (this.#now >= this.#nextCall()) this.#send();
    else if (this.#mayWait && this.#promptAt === Infinity) this.#wait();
  }

  #send(): void {
    if (this.#now >= this.#returnAt && this.#node !== this.#options.home) {
      this.#node = this.#options.home;
      this.#waiting = false;
    }
    const report = this.#report();
    const unchanged = !report.state && report.running.length === this.#owned && report.busy.length === 0;
    if (unchanged && this.#digest) report.digest = this.#digest; // rule 9
    this.#digest = "";
    this.#sentDigest = report.digest ?? "";
    this.#calling = true;
    this.#mayWait = false;
    this.#gone = report.state === "gone";
    this.#sentAt = this.#now;
    this.#deadline = this.#now + this.#timeout();
    this.#promptAt = Infinity;
    this.#spent = Math.max(this.#spent, this.#now) + CALL_COST;
    const keepsWait = this.#waiting;
    this.#out.push({ kind: "send", seq: ++this.#seq, node: this.#node, cluster: this.#cluster, report, keepsWait });
  }

  /** Begins a wait that times out when a renewal is due, unless one is in flight. */
  #wait(): void {
    this.#mayWait = false;
    if (this.#waiting && this.#now < this.#waitEnd + GRID) return;
    const renewals = Math.min(RENEWALS_PER_WAIT, Math.floor(MAX_WAIT / this.#interval));
    this.#waiting = true;
    this.#waitEnd = this.#dueAt + (renewals - 1) * this.#interval;
    const [after, timeout] = [this.#seen, Math.max(Math.floor(this.#waitEnd - this.#now), 1)];
    this.#out.push({ kind: "wait", seq: ++this.#waitSeq, node: this.#node, cluster: this.#cluster, after, timeout });
  }

  /** The time between two renewals. */
  get #interval(): number {
    return Math.max(Math.floor(Math.min(this.lease / 3, MAX_INTERVAL) / GRID), 1) * GRID;
  }

  /** Five attempts fit between a renewal and the end of the lease, unless the nodes are slow. */
  #timeout(): number {
    const limit = this.#gone ? GONE_TIMEOUT : MAX_TIMEOUT;
    if (this.lease === 0) return limit;
    if (this.#now >= this.#expiry) return Math.min(Math.max(this.lease / 2, MIN_TIMEOUT), limit);
    const least = this.lease / (this.#timeouts >= SLOW_TIMEOUTS ? 4 : 8);
    return Math.min(Math.max(least, Math.min(3 * this.#took, this.lease / 3), MIN_TIMEOUT), limit);
  }

  #onReply(seq: number, cluster: string, reply: Reply): void {
    if (this.#isForeign(cluster)) this.#onFailure(seq, cluster);
    if (!this.#calling || seq !== this.#seq) return; // rule 6
    this.#calling = false;
    this.#took = this.#now - this.#sentAt;
    this.#timeouts = 0;
    this.#foreign.clear();
    this.#cluster ||= cluster;
    if (this.#gone) {
      this.#farewell = 0;
      return;
    }
    this.state = reply.state;
    this.detail = reply.detail;
    this.#denied = reply.lease === 0;
    if (!this.#denied) this.#renew(reply);
    else if (reply.state === "replaced") this.#expiry = Math.min(this.#expiry, this.#now);
    this.#checkLease();
    if (this.#denied || reply.state === "joining") {
      this.#retry(this.#now);
      return;
    }
    this.#backoff = 0;
    this.#mayWait = true;
    this.#dueAt = this.#sentAt + this.#interval;
  }

  #renew(reply: Reply): void {
    this.#seen = reply.revision;
    this.count = reply.shards;
    this.named = reply.named;
    this.lease = Math.min(reply.lease, MAX_LEASE);
    this.#expiry = this.#sentAt + this.lease; // rule 1
    this.#leased = this.#covered(this.#now);
    this.#digest = reply.digest ?? "";
    if (this.#digest && this.#digest === this.#sentDigest) this.#reconcileAll();
    else this.#follow(reply);
  }

  #onFailure(seq: number, cluster: string, status = 0, error?: Error): void {
    if (!this.#calling || seq !== this.#seq) return;
    this.#calling = false;
    if (this.#gone) this.#farewell--;
    if (this.#isForeign(cluster)) this.#foreign.add(this.#node);
    else this.#foreign.delete(this.#node);
    if (this.#foreign.size === this.#options.nodes) {
      this.#farewell = 0;
      const text = "all nodes belong to another cluster than the one that this worker joined";
      this.#quit(new DroverError(`${text}: check their addresses, and start the worker again`));
    } else if ([400, 401, 403].includes(status) && this.lease === 0 && !this.#foreign.has(this.#node)) {
      this.#farewell = 0;
      this.#quit(error);
    } else if (status === 409 && this.#sentDigest) {
      this.#dueAt = this.#now;
    } else if (status === 429) {
      this.#dueAt = this.#retryAt = this.#now + THROTTLED_BACKOFF;
    } else {
      this.#nextNode();
      this.#retry(this.#sentAt); // an attempt that has timed out has waited enough
    }
  }

  #onWaitEnded(seq: number, failed: boolean): void {
    if (!this.#waiting || seq !== this.#waitSeq) return;
    this.#waiting = false;
    if (this.#calling) return; // the next wait finds any news or error too
    if (!failed) {
      if (this.#now < this.#waitEnd - GRID) this.#digest = ""; // there is news, so it is outdated
      this.#waitBackoff = 0;
      this.#promptAt = this.#now;
      return;
    }
    // The node may be down, and changes would go unnoticed until the renewal.
    this.#waitBackoff = Math.min(Math.max(2 * this.#waitBackoff, 2 * MIN_BACKOFF), MAX_INTERVAL);
    this.#nextNode();
    this.#dueAt = Math.min(this.#dueAt, this.#now + this.#waitBackoff);
  }

  #isForeign(cluster: string): boolean {
    return this.#cluster !== "" && cluster !== "" && cluster !== this.#cluster;
  }

  #retry(since: number): void {
    const limit = this.#now < this.#expiry ? Math.min(this.lease / 20, MAX_BACKOFF) : MAX_BACKOFF;
    this.#backoff = Math.max(Math.min(2 * this.#backoff, limit), MIN_BACKOFF);
    this.#dueAt = this.#retryAt = since + this.#backoff;
  }

  #nextNode(): void {
    this.#node = (this.#node + 1) % this.#options.nodes;
    this.#returnAt = this.#now + AWAY_TIME;
    this.#waiting = false;
  }

  #report(): Report {
    const lists: Record<"running" | "busy" | "preparing" | "prepared", Grant[]> = {
      running: [],
      busy: [],
      preparing: [],
      prepared: [],
    };
    const { running, busy } = lists;
    const prepares = this.#options.prepare;
    let spare = MAX_GRANTS - this.#active - this.#failed.size;
    for (const [, shard] of this.#inOrder()) {
      const { phase, grant } = shard;
      if (phase === "idle") continue;
      if ((phase === "preparing" || phase === "prepared") && this.#listOf(grant) === "prepare") {
        lists[phase].push(grant);
        continue;
      }
      const unreported = shard.acknowledged || shard.preparation;
      if (!unreported) (phase === "running" || (phase === "restarting" && !prepares) ? running : busy).push(grant);
      const wanted = this.#startable(shard); // it starts once the old one has ended
      const takesRoom = shard.preparation && !this.#quitting && wanted?.[1] !== grant[1];
      if (takesRoom) busy.push(grant);
      if (wanted && (wanted[1] !== grant[1] || unreported) && spare-- > 0) {
        (this.#listOf(wanted) === "run" ? busy : lists.preparing).push(wanted);
      }
    }
    const state = this.#quitting && running.length + busy.length === 0 ? "gone" : this.#leaving ? "leaving" : "";
    const failed = [...this.#failed.values()];
    const error = failed.length > 0 ? this.#failure : "";
    return { seen: this.#seen, names: true, prepares, state, ...lists, failed, error, unhealthy: this.#unhealthy };
  }

  // Shards.

  #inOrder(): [number, ShardState][] {
    return [...this.#shards].sort(([a], [b]) => a - b);
  }

  #listOf(grant: Grant | undefined): "run" | "stop" | "prepare" | undefined {
    return this.#listed.get(String(grant));
  }

  get #mayPrepare(): boolean {
    return this.#leased && !this.#leaving && !this.#quitting;
  }

  #isWanted(grant: Grant | undefined): boolean {
    const listed = this.#listOf(grant);
    return (listed === "run" || (listed === "prepare" && this.#mayPrepare)) && !this.#failed.has(String(grant));
  }

  #describe(grant: Grant | undefined): Description | undefined {
    return this.named ? this.#descriptions.get(String(grant)) : UNNAMED;
  }

  #startable({ wanted }: ShardState): Grant | undefined {
    return this.#isWanted(wanted) && this.#describe(wanted) ? wanted : undefined;
  }

  #want(grants: Grant[], list: "run" | "prepare"): void {
    for (const grant of grants) {
      const shard = this.#shards.get(grant[0]) ?? new ShardState();
      shard.wanted = grant;
      this.#shards.set(grant[0], shard);
      this.#listed.set(String(grant), list);
    }
  }

  /** A reply describes the grants that its call has not listed, so a call leaves out those that are missing. */
  #updateDescriptions(names: Reply["names"]): void {
    for (const [key, description] of names) this.#descriptions.set(key, description);
    const shards = [...this.#shards.values()];
    const active = new Set(shards.filter(({ phase }) => phase !== "idle").map(({ grant }) => String(grant)));
    for (const key of this.#descriptions.keys()) {
      if (!this.#listed.has(key) && !active.has(key)) this.#descriptions.delete(key);
    }
    if (shards.some(({ wanted }) => !this.#describe(wanted) && this.#isWanted(wanted))) this.#callSoon();
  }

  /** Replaces the lists with those of a reply. */
  #follow({ run, stop, prepare, names }: Reply): void {
    const before = this.#listed;
    this.#listed = new Map();
    for (const shard of this.#shards.values()) shard.wanted = undefined;
    this.#owned = run.length + stop.length;
    if (this.#options.prepare) this.#want(prepare, "prepare");
    this.#want(run, "run");
    for (const grant of stop) {
      this.#listed.set(String(grant), "stop");
      const shard = this.#shards.get(grant[0]);
      // If it is absent already, that counts only in a call that has seen this reply.
      const absent = shard?.grant[1] !== grant[1] || shard.phase === "idle";
      if (absent && before.get(String(grant)) !== "stop") this.#callSoon();
    }
    for (const key of this.#failed.keys()) if (!this.#listed.has(key)) this.#failed.delete(key);
    this.#updateDescriptions(names);
    this.#reconcileAll();
  }

  #reconcileAll(): void {
    this.#scanAt = Infinity;
    for (const [id, shard] of this.#inOrder()) this.#reconcile(id, shard);
  }

  /** Brings a shard in line with the lists, the lease and its timer. */
  #reconcile(id: number, shard: ShardState): void {
    if (shard.phase === "preparing" || shard.phase === "prepared") this.#reconcilePreparation(shard);
    else if (shard.phase !== "idle") this.#reconcileStarted(shard);
    if (shard.phase === "idle") {
      const grant = this.#startable(shard);
      if (grant && this.#leased && !this.#quitting && this.#active + this.#failed.size < MAX_GRANTS) {
        const [description, preparation] = [this.#describe(grant), this.#listOf(grant) === "prepare"];
        Object.assign(shard, new ShardState(), { wanted: grant, grant, count: this.count, description, preparation });
        this.#active++;
        this.#start(shard, preparation ? "preparing" : "starting");
      } else if (!shard.wanted) {
        this.#shards.delete(id);
      }
    } else if (shard.phase === "restarting" && this.#now >= shard.until) {
      // The leader never hears of the restart, unless the shard has to load again.
      this.#start(shard, this.#options.prepare ? "starting" : "running");
    } else if (shard.phase === "restarting" || shard.phase === "lingering") {
      this.#scanAt = Math.min(this.#scanAt, Math.max(shard.until, this.#now + SCAN_INTERVAL));
    }
  }

  /** Promotes or stops a preparation once it is no longer listed. */
  #reconcilePreparation(shard: ShardState): void {
    const { wanted = [0, 0], grant } = shard;
    const listed = this.#isWanted(wanted) && this.#mayPrepare && shard.count === this.count && this.#listOf(wanted);
    if (listed === "prepare" && wanted[1] === grant[1]) return;
    const granted = listed === "run" && wanted[1] > grant[1];
    const description = this.#describe(wanted);
    if (granted && !description) return; // the next reply decides
    if (granted && description?.name === shard.description.name && description.data === shard.description.data) {
      Object.assign(shard, { phase: "starting", grant: wanted, preparation: false, since: this.#now });
      this.#out.push({ kind: "promote", grant: wanted });
    } else {
      this.#stop(shard);
    }
  }

  /** Stops a shard if it must stop. */
  #reconcileStarted(shard: ShardState): void {
    const listed = this.#listOf(shard.grant);
    if (shard.count !== this.count || !(shard.acknowledged || (this.#leased && listed))) shard.lost = true;
    const following = !shard.lost && !this.#quitting;
    if (shard.phase === "lingering") {
      if (shard.lost || this.#now >= shard.until || this.#listOf(shard.wanted) === "run") this.#stop(shard);
      return;
    }
    if (shard.phase === "stopping" || (following && listed === "run")) return;
    if (shard.phase === "restarting") {
      this.#release(shard);
    } else if (following && shard.phase === "running" && this.#options.linger > 0) {
      shard.phase = "lingering";
      shard.acknowledged = true;
      shard.until = this.#now + this.#options.linger;
      this.#callSoon();
    } else {
      this.#stop(shard);
    }
  }

  #start(shard: ShardState, phase: "preparing" | "starting" | "running"): void {
    const { grant, count: shards, description, preparation } = shard;
    shard.phase = phase;
    shard.since = this.#now;
    this.#out.push({ kind: "start", grant, shards, description, preparation });
  }

  #stop(shard: ShardState): void {
    shard.phase = "stopping";
    this.#out.push({ kind: "stop", grant: shard.grant, lost: shard.lost && !shard.preparation });
  }

  /** The shard is no longer held, and only later calls can leave it out (rule 6). */
  #release(shard: ShardState): void {
    shard.phase = "idle";
    this.#active--;
    if (!shard.acknowledged) this.#callSoon();
  }

  #advance([id, epoch]: Grant, from: ShardState["phase"], to: ShardState["phase"]): void {
    const shard = this.#shards.get(id);
    if (shard?.grant[1] !== epoch || shard.phase !== from) return;
    shard.phase = to;
    this.#callSoon();
  }

  #onEnded(grant: Grant, failure: string): void {
    const shard = this.#shards.get(grant[0]);
    if (!shard) return;
    if (shard.phase === "stopping" || shard.phase === "lingering") {
      this.#release(shard);
    } else if (shard.preparation && this.#listOf(grant) !== "prepare") {
      this.#release(shard); // its grant has come, and starts by itself
    } else if (failure || shard.preparation) {
      this.#failed.set(String(grant), grant);
      this.#failure = clip(failure || "the handler has returned before it took the shard");
      this.#release(shard);
    } else {
      if (this.#options.prepare && shard.phase === "running") this.#callSoon(); // it is busy until it is ready again
      const backoff = this.#now - shard.since > MAX_RESTART ? 0 : shard.backoff;
      shard.backoff = Math.min(Math.max(2 * backoff, MIN_RESTART), MAX_RESTART);
      shard.phase = "restarting";
      shard.until = this.#now + shard.backoff;
    }
    this.#reconcile(grant[0], shard);
  }
}

/** Makes a reason fit into a call. Only whole characters are written. */
function clip(reason: string): string {
  const bytes = Buffer.alloc(MAX_REASON_BYTES);
  return bytes.toString("utf8", 0, bytes.write(reason));
}
