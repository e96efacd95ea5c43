// A worker. It performs the I/O that the holder decides on, and runs the user's callbacks. A step runs no code of the
// user, except listeners of signals at its end, so no step begins within another.
import { randomInt, randomUUID } from "node:crypto";
import { failureText, pause, rejection } from "../client/call.js";
import { readText, segment, Transport } from "../client/transport.js";
import { shardOf } from "../client/xxh64.js";
import { DroverError } from "../errors.js";
import { parse } from "../json.js";
import { checkName } from "../service/protocol.js";
import { errorText } from "../service/run.js";
import { SIGNALS, signalledWorkers } from "../signals.js";
import { createClock } from "./clock.js";
import { drivers } from "./driver.js";
import { NotHeldError } from "./errors.js";
import { decodeReply, Holder, parseReply } from "./holder.js";
/** The longest sleep, because timers stand still while the machine is suspended. */
const TICK_MS = 250;
/** The least time between two log lines about failed calls. */
const QUIET_MS = 10_000;
const HEALTH_INTERVAL_MS = 1000;
const HEALTH_TIMEOUT_MS = 5000;
const MIN_CHANGE_BACKOFF_MS = 100;
const MAX_CHANGE_BACKOFF_MS = 5000;
const MAX_METRICS = 4;
const MAX_LOAD = 1e13;
const LEAVE_TIMEOUT_MS = 20_000;
const PREPARE_LEAVE_TIMEOUT_MS = 360_000;
const DAY_MS = 86_400_000;
const MAX_TIMER_MS = 2 ** 31 - 1;
const HIDDEN = /(?! )[\p{C}\p{Z}]/gu;
/** How long a repeated signal counts as the first. A parent such as npm passes on what its group has got. */
const ECHO_MS = 1000;
/** A shard from one start to its end. The holder hears of the end once it is finished and no longer acquired. */
class Run {
    /** The present owner's, while it is a preparation. */
    grant;
    /** Empty unless the type is named. */
    name;
    /** Aborts once it has its own grant. */
    granted = new AbortController();
    /** Requests are told to stop first. */
    closed = new AbortController();
    forRequests;
    /** Callbacks are told when the requests have ended, or the shard is lost. */
    stopped = new AbortController();
    forCallbacks;
    load = new Map();
    /** Both are true from the start, unless the worker prepares. */
    taken = false;
    ready = false;
    acquired = 0;
    /** A call of onChange with it has succeeded. */
    applied = false;
    /** The handler has returned, or onChange has without it. */
    finished = false;
    failure = "";
    constructor(start, view) {
        this.grant = start.grant;
        this.name = start.description.name;
        this.forRequests = view(this, this.closed.signal);
        this.forCallbacks = view(this, this.stopped.signal);
    }
}
/** Owns shards of a type with entity = "worker". See docs/workers/libraries.md. */
export class Worker {
    #options;
    #id = randomUUID();
    #path;
    #transport;
    #holder;
    /** Only the test kit has one. */
    #driver;
    #now;
    #exited = new AbortController();
    /** From their start until the holder knows of their end. */
    #runs = new Map();
    /** The latest of those with each name, without preparations. */
    #byName = new Map();
    /** Those that must stop, but are still acquired. */
    #draining = new Set();
    #metrics = new Set();
    /** The addresses whose last call has failed, or has no answer yet. */
    #failed = new Set();
    #begun = false;
    #error;
    /** Those in flight, by method: the call and the wait. */
    #requests = new Map();
    #timer;
    #steppedAt = Infinity;
    #quietUntil = -Infinity;
    #warnedOfLoad = false;
    /** Wakes the loop of onChange. */
    #noteChange = () => { };
    constructor(options) {
        const { keep = false, linger = 0, prepare = false } = options;
        const { leaveTimeout = prepare ? PREPARE_LEAVE_TIMEOUT_MS : LEAVE_TIMEOUT_MS } = options;
        if (options.handle && options.onChange)
            throw new TypeError("give either handle or onChange");
        if (prepare && !options.handle)
            throw new TypeError("only handle can prepare a shard: give it, or omit prepare");
        if (![linger, leaveTimeout].every((ms) => typeof ms === "number" && ms >= 0 && ms <= DAY_MS)) {
            throw new TypeError(`linger and leaveTimeout must be from 0 to ${DAY_MS} milliseconds`);
        }
        checkName(options.type, "a worker type");
        this.#options = { ...options, tags: { ...options.tags } };
        this.#path = `/workers/${segment(options.type)}`;
        this.#transport = new Transport(options);
        const nodes = this.#transport.seeds.length;
        this.#holder = new Holder({ nodes, home: randomInt(nodes), keep, linger, leaveTimeout, prepare });
        this.#driver = drivers.get(options);
        this.#now = this.#driver?.now ?? createClock();
        this.#driver?.attach({
            step: (event) => this.#step(event),
            next: () => this.#holder.next(),
            load: (id) => Object.fromEntries(this.#runs.get(id)?.load ?? []),
        });
    }
    /**
     * Works until SIGTERM, SIGINT or `leave`, and then hands off the shards. It outlasts any outage. It throws a
     * BadRequestError if the cluster rejects the worker before its first lease, a ReplacedError, or a DroverError if all
     * nodes belong to another cluster or shards have not stopped in time. A worker runs once.
     */
    async run() {
        if (this.#begun)
            throw new Error("a worker runs only once: create another");
        this.#begun = true;
        const { onChange, health, signals = true } = this.#options;
        const unlisten = () => {
            for (const signal of SIGNALS)
                process.off(signal, onSignal);
        };
        const onSignal = () => {
            setTimeout(unlisten, ECHO_MS).unref();
            this.leave();
        };
        if (signals)
            for (const signal of SIGNALS)
                process.on(signal, onSignal);
        if (signals)
            signalledWorkers.add(this);
        if (onChange)
            void this.#applyChanges(onChange);
        if (health)
            void this.#checkHealth(health); // its first result causes the first call
        else
            this.#step({ kind: "tick" });
        await sleep(Infinity, this.#exited.signal);
        unlisten();
        signalledWorkers.delete(this);
        this.#transport.close();
        if (this.#error)
            throw this.#error;
    }
    /** Makes `run` hand off the shards and return. */
    leave() {
        this.#step({ kind: "leave" });
    }
    /**
     * Returns the shard of a key, or undefined until the cluster has told the worker the number of shards. For a named
     * type, it returns undefined unless the worker has started the shard of that name.
     */
    shardOf(key) {
        if (this.#holder.named)
            return this.#byName.get(key)?.grant[0];
        return this.#holder.count > 0 ? shardOf(key, this.#holder.count) : undefined;
    }
    /**
     * Holds the shard of a key while `request` runs, or throws a NotHeldError. A handoff waits for `request`, and only
     * then stops the handler. The end of the lease does not wait. For a named type, the key is the name.
     */
    async acquire(key, request) {
        const run = this.#runs.get(this.shardOf(key) ?? -1);
        if (!run || run.closed.signal.aborted || !this.#holder.serving(run.grant, this.#now())) {
            throw new NotHeldError("this worker does not hold the key's shard: look up its owner again");
        }
        run.acquired++;
        try {
            return await request(run.forRequests);
        }
        finally {
            run.acquired--;
            if (run.acquired === 0 && run.closed.signal.aborted)
                this.#settle(run);
        }
    }
    #step(event) {
        const holder = this.#holder;
        const now = this.#now();
        const gap = now - this.#steppedAt;
        this.#steppedAt = now;
        const commands = holder.step(now, event);
        const closed = [];
        let lost = 0;
        for (const command of commands) {
            if (this.#driver?.intercept(command))
                continue;
            if (command.kind === "send")
                void this.#call(command);
            else if (command.kind === "wait")
                void this.#wait(command);
            else if (command.kind === "start")
                commands.push(...this.#start(command, now));
            else if (command.kind === "promote")
                this.#promote(command.grant);
            else if (command.kind === "exit")
                this.#error = command.error;
            else {
                const run = this.#runs.get(command.grant[0]); // none if its end is the event of this step
                if (run)
                    closed.push(run);
                if (command.lost)
                    lost++;
            }
        }
        clearTimeout(this.#timer);
        const delay = Math.min(Math.ceil(holder.next() - now), TICK_MS);
        if (holder.exited)
            this.#exited.abort();
        else if (!this.#driver)
            this.#timer = setTimeout(() => this.#step({ kind: "tick" }), delay);
        for (const run of closed) {
            this.#draining.add(run);
            run.closed.abort();
        }
        for (const run of this.#draining)
            if (run.acquired === 0 || !holder.held(run.grant, now))
                this.#stop(run);
        if (lost === 0)
            return;
        const cause = gap > holder.lease / 2
            ? `the event loop was blocked or the process paused for ${(gap / 1000).toFixed(1)} s: move long synchronous ` +
                "work to a worker thread"
            : "the lease has expired, or the cluster has taken them";
        this.#log(`${lost} of its shards are lost without a handoff, because ${cause}`);
    }
    /** Returns the commands that follow from the start. */
    #start(start, now) {
        const { grant } = start;
        const run = new Run(start, (run, signal) => this.#view(run, start, signal));
        run.taken = run.ready = !this.#options.prepare;
        this.#runs.set(grant[0], run);
        if (!start.preparation)
            this.#promote(grant);
        if (this.#options.onChange) {
            this.#noteChange();
            return [];
        }
        queueMicrotask(() => void this.#handle(run));
        return run.ready ? this.#holder.step(now, { kind: "started", grant }) : [];
    }
    #promote(grant) {
        const run = this.#runs.get(grant[0]);
        if (!run)
            return;
        run.grant = grant;
        run.granted.abort();
        if (run.name)
            this.#byName.set(run.name, run);
    }
    async #take(run) {
        if (run.taken || run.closed.signal.aborted)
            return run.taken;
        this.#step({ kind: "prepared", grant: run.grant });
        await sleep(Infinity, run.granted.signal, run.closed.signal);
        this.#step({ kind: "tick" }); // it stops the shard if the lease has expired
        run.taken ||= !run.closed.signal.aborted;
        return run.taken;
    }
    #ready(run) {
        if (run.ready || !run.taken || run.closed.signal.aborted)
            return;
        run.ready = true;
        this.#step({ kind: "started", grant: run.grant });
    }
    #view(run, { grant: [id], shards, description }, signal) {
        let data;
        const held = () => run.taken && this.#runs.get(id) === run && this.#holder.held(run.grant, this.#now());
        return {
            id,
            name: run.name || String(id),
            signal,
            get data() {
                data ??= parse(description.data);
                return data;
            },
            get epoch() {
                return run.taken ? run.grant[1] : 0;
            },
            get held() {
                return held();
            },
            take: () => this.#take(run),
            ready: () => this.#ready(run),
            wait: async (ms = Infinity) => {
                if (!run.taken && !signal.aborted)
                    throw new Error("with prepare, await shard.take() before shard.wait()");
                this.#ready(run);
                if (held())
                    await (this.#driver?.sleep(ms, signal) ?? sleep(ms, signal));
                return !signal.aborted && held();
            },
            contains: (key) => (run.name ? key === run.name : shardOf(key, shards) === id),
            setLoad: (metric, value) => this.#setLoad(run, metric, value),
        };
    }
    #setLoad(run, metric, value) {
        const named = typeof metric === "string" && metric && Buffer.byteLength(metric) <= 253 && !metric.match(HIDDEN);
        const fits = this.#metrics.has(metric) || (named && this.#metrics.size < MAX_METRICS);
        if (fits && typeof value === "number" && value >= 0 && value <= MAX_LOAD) {
            this.#metrics.add(metric);
            run.load.set(metric, value);
        }
        else if (!this.#warnedOfLoad) {
            this.#warnedOfLoad = true;
            const wanted = `at most ${MAX_METRICS} metrics with printable names, and values from 0 to ${MAX_LOAD}`;
            this.#log(`the load ${JSON.stringify(metric)} = ${value} is ignored: want ${wanted}`);
        }
    }
    /** Tells the user's code to stop working on a shard. */
    #stop(run) {
        this.#draining.delete(run);
        run.closed.abort();
        run.stopped.abort();
        this.#noteChange();
    }
    /** Tells the holder of the end of a shard, or of its last request. */
    #settle(run) {
        const ended = run.finished && run.acquired === 0;
        if (ended)
            this.#runs.delete(run.grant[0]);
        if (ended && this.#byName.get(run.name) === run)
            this.#byName.delete(run.name); // it may have another number by now
        this.#step(ended ? { kind: "ended", grant: run.grant, failure: run.failure } : { kind: "tick" });
    }
    #log(text, error) {
        const { name, type, log = (line) => console.error("%s", line) } = this.#options;
        const cause = error === undefined ? "" : `: ${(error instanceof Error && error.stack) || errorText(error)}`;
        log(`worker ${name} of ${type}: ${text}`.replace(HIDDEN, " ") + cause);
    }
    // Requests.
    async #call({ seq, node, cluster, report, keepsWait }) {
        const { name, address, zone, tags, capacity } = this.#options; // the node checks these
        const loads = report.running.map(([id]) => this.#runs.get(id)?.load);
        const byMetric = (of) => Object.fromEntries([...this.#metrics].map((m) => [m, of(m)]));
        const load = byMetric((metric) => loads.map((values) => values?.get(metric) ?? 0));
        const indexes = byMetric((metric) => loads.flatMap((values, index) => (values?.has(metric) ? [] : [index])));
        // Only a 0 can be either measured or not.
        const unmeasured = Object.fromEntries(Object.entries(indexes).filter(([metric]) => load[metric]?.includes(0)));
        const running = report.digest ? [] : report.running;
        const identity = { name, id: this.#id, address, zone, tags, capacity };
        const body = JSON.stringify({ ...identity, ...report, running, load, unmeasured });
        if (!keepsWait)
            this.#requests.get("GET")?.cancel("abandoned");
        const { result, peer, ...answer } = await this.#exchange(node, cluster, {
            method: "POST",
            path: this.#path,
            body,
        });
        const reply = result.kind === "reply" ? parseReply(result.value) : undefined;
        const outdated = answer.status === 409 && report.digest;
        if (reply || outdated || answer.status === 429)
            this.#failed.delete(peer);
        if (reply) {
            const before = this.#holder.detail;
            this.#step({ kind: "replied", seq, cluster: answer.cluster, reply });
            const { state, detail } = this.#holder;
            if (detail && detail !== before)
                this.#log(`the cluster reports it as ${state}: ${detail}`);
            return;
        }
        const text = result.kind === "reply" ? "this is no Drover node: check the address" : failureText(result);
        const error = result.kind === "problem" ? rejection(result.problem) : new DroverError(text);
        error.message = `${peer.address}${answer.status ? ` answered ${answer.status}` : ""}: ${text}`;
        this.#step({ kind: "failed", seq, ...answer, error });
        if (this.#holder.exited)
            return; // `run` throws the error
        if (outdated || this.#now() < this.#quietUntil)
            return;
        this.#quietUntil = this.#now() + QUIET_MS;
        this.#log(`a call to the cluster has failed, and is repeated: ${error.message}`);
    }
    async #wait({ seq, node, cluster, after, timeout }) {
        const path = `${this.#path}?after=${after}&timeout=${timeout}ms`;
        const headers = { "Drover-Worker": this.#id }; // it is secret, and proxies log URLs
        const { status } = await this.#exchange(node, cluster, { method: "GET", path, headers });
        this.#step({ kind: "waited", seq, failed: status !== 204 }); // the next call meets any error too
    }
    /** It needs no timeout, because the next of its kind cancels it. */
    async #exchange(node, cluster, request) {
        const peer = this.#transport.seeds[node] ?? this.#transport.anyPeer();
        const answer = { status: 0, cluster: "" };
        const options = {
            ...request,
            headers: {
                ...request.headers,
                "Content-Type": "application/json",
                ...(cluster && { "Drover-Cluster": cluster }),
            },
            unchecked: true,
            onResponse: ({ statusCode = 0, headers }) => {
                answer.status = statusCode;
                answer.cluster = String(headers["drover-cluster"] ?? "");
            },
        };
        this.#requests.get(request.method)?.cancel("no answer in time");
        if (request.method === "POST") {
            if (this.#failed.has(peer))
                peer.leave();
            this.#failed.add(peer);
        }
        const exchange = this.#transport.exchange(peer, options, request.method === "GET" ? readText : readReply);
        this.#requests.set(request.method, exchange);
        const result = await exchange.result;
        if (this.#requests.get(request.method) === exchange)
            this.#requests.delete(request.method);
        return { result, peer, ...answer };
    }
    // Callbacks.
    async #handle(run) {
        const { handle = (shard) => shard.wait() } = this.#options;
        const { signal } = run.stopped;
        try {
            if (!signal.aborted)
                await handle(run.forCallbacks);
        }
        catch (error) {
            run.failure = errorText(error) || "failed";
            const expected = signal.aborted && error instanceof Error && error.name === "AbortError";
            if (!expected)
                this.#log(`the handler of shard ${run.forCallbacks.name} has failed`, error);
        }
        this.#stop(run);
        run.finished = true;
        this.#settle(run);
    }
    /** A call that has failed may have had any effect, so no shard ends until a call without it has succeeded. */
    async #applyChanges(onChange) {
        let backoff = 0; // unless the last call has failed
        while (!this.#holder.exited) {
            const changed = new Promise((resolve) => {
                this.#noteChange = resolve;
            });
            const runs = [...this.#runs.values()].filter((run) => !run.finished).sort((a, b) => a.grant[0] - b.grant[0]);
            const wanted = runs.filter((run) => !run.stopped.signal.aborted);
            const unwanted = runs.filter((run) => run.stopped.signal.aborted);
            const added = wanted.filter((run) => !run.applied);
            try {
                if (backoff > 0 || added.length > 0 || unwanted.some((run) => run.applied)) {
                    await onChange(wanted.map((run) => run.forCallbacks));
                }
            }
            catch (error) {
                this.#log("onChange has failed, and is called again", error);
                for (const run of added) {
                    run.failure = errorText(error) || "failed";
                    this.#stop(run);
                }
                backoff = Math.min(Math.max(2 * backoff, MIN_CHANGE_BACKOFF_MS), MAX_CHANGE_BACKOFF_MS);
                await sleep(backoff, this.#exited.signal);
                continue;
            }
            backoff = 0;
            for (const run of added) {
                run.applied = true;
                this.#step({ kind: "started", grant: run.grant });
            }
            for (const run of unwanted) {
                run.finished = true;
                this.#settle(run);
            }
            await changed;
        }
    }
    /** A check that hangs is not joined by another. */
    async #checkHealth(health) {
        while (!this.#holder.exited) {
            const attempt = new AbortController();
            let unhealthy = `the health check has not returned within ${HEALTH_TIMEOUT_MS / 1000} s`;
            const check = (async () => {
                try {
                    unhealthy = (await health(attempt.signal)) === false ? "the health check has returned false" : "";
                }
                catch (error) {
                    unhealthy = errorText(error) || "failed";
                }
            })();
            await pause(HEALTH_TIMEOUT_MS, [this.#exited.signal], check);
            this.#step({ kind: "checked", unhealthy });
            attempt.abort();
            await check;
            await sleep(HEALTH_INTERVAL_MS, this.#exited.signal);
        }
    }
}
async function readReply(response) {
    const text = await readText(response);
    return response.statusCode === 200 ? decodeReply(text) : undefined;
}
/** Unlike a timer, it takes any duration. */
async function sleep(ms, ...signals) {
    let left = ms;
    do {
        await pause(Math.min(left, MAX_TIMER_MS), signals);
        left -= MAX_TIMER_MS;
    } while (left > 0 && !signals.some((signal) => signal.aborted));
}
