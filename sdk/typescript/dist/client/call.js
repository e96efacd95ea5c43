// One call: its deadline, the pauses between its attempts, and the error that it ends with.
import { BadRequestError, FailedError, LogReplacedError, NotDoneError, OverloadedError, RefusedError, UnknownOutcomeError, } from "../errors.js";
import { isAutomatic } from "./keys.js";
import { avoid, isForeign, leaveAfter } from "./transport.js";
/** It also ends all retries in time: a type that the map calls durable keeps its keys for twice as long. */
const MAX_TIMEOUT_MS = 300_000;
/** After this time an attempt is given up, if the call can be repeated. A timeout or overload doubles it. */
const FIRST_ATTEMPT_MS = 5000;
/** During the first FAILOVER_MS of a call, in which a failover ends, no pause is longer than FAILOVER_PAUSE_MS. */
const FAILOVER_MS = 2000;
const FAILOVER_PAUSE_MS = 50;
/** The least pause after overload. A line of a batch has no Retry-After. */
const OVERLOAD_PAUSE_MS = 1000;
/** After so many other 503s to forwarded requests, a call's retries need budget too. */
const FREE_RETRIES = 2;
/** The least time for a retry that needs budget. */
const MIN_ATTEMPT_MS = 50;
export function checkTimeout(timeout) {
    if (timeout >= 1 && timeout <= MAX_TIMEOUT_MS)
        return timeout;
    throw new TypeError(`timeout must be from 1 to ${MAX_TIMEOUT_MS} milliseconds`);
}
/** Returns a growing pause with jitter, of at most a second. */
export function backoffMs(failures, limit = 1000) {
    return Math.min(1000, limit, 10 * 2 ** failures) * (0.5 + Math.random() / 2);
}
export function isOverload(failure) {
    if (failure?.kind !== "problem")
        return false;
    return failure.problem.status === 503 && failure.problem.overloaded === true && !isForeign(failure.problem);
}
/** Returns the pause before a stream's next connection, with jitter. */
export function reconnectMs(failure, failures) {
    return isOverload(failure) ? overloadMs(failure, failures) : backoffMs(failures);
}
function overloadMs(failure, doublings) {
    const retryAfterMs = (failure.kind === "problem" && failure.retryAfterMs) || 0;
    return Math.max(retryAfterMs, OVERLOAD_PAUSE_MS * 2 ** Math.min(doublings, 3)) * (1 + Math.random() / 2);
}
/** Returns the error of a request that was certainly not applied. */
export function notDone(text, failure) {
    return new (isOverload(failure) ? OverloadedError : NotDoneError)(text, detailsOf(failure));
}
function detailsOf(failure) {
    return failure?.kind === "problem" ? { problem: failure.problem } : { cause: failure?.cause };
}
/** Thousands of calls may share a signal, whose own list of listeners takes linear time to change. */
const abortListeners = new WeakMap();
function notifyAbort() {
    for (const listener of [...(abortListeners.get(this) ?? [])])
        listener();
}
/** Calls `listener` on abort. It returns a function that removes it. */
export function onAbort(signal, listener) {
    if (!signal)
        return () => { };
    const listeners = abortListeners.get(signal) ?? new Set();
    abortListeners.set(signal, listeners.add(listener));
    signal.addEventListener("abort", notifyAbort);
    return () => {
        listeners.delete(listener);
        if (listeners.size === 0)
            signal.removeEventListener("abort", notifyAbort);
    };
}
/** Waits for `ms`, until one of the signals aborts, or until `event` resolves. */
export function pause(ms, signals, event) {
    return new Promise((resolve) => {
        if (signals.some((signal) => signal?.aborted))
            return resolve();
        const timer = setTimeout(finish, ms);
        const removers = signals.map((signal) => onAbort(signal, finish));
        void event?.then(finish);
        function finish() {
            clearTimeout(timer);
            for (const remove of removers)
                remove();
            resolve();
        }
    });
}
export function problemText({ status, title, detail, hint }) {
    return `${detail ?? title ?? `status ${status}`}${hint ? ` (${hint})` : ""}`;
}
/** Returns the error for a request that a node has rejected. */
export function rejection(problem) {
    const replaced = problem.type === "urn:drover:problem:log-replaced";
    return new (replaced ? LogReplacedError : BadRequestError)(problemText(problem), { problem });
}
export function failureText(failure) {
    if (failure.kind === "problem")
        return problemText(failure.problem);
    const { cause } = failure;
    return cause instanceof Error ? cause.message || String(cause.code) : String(cause);
}
/** Reports whether another attempt would get the same response. */
export function isFinal({ status }) {
    return (status < 500 && ![408, 421, 429].includes(status)) || status === 501;
}
export class Call {
    #budget;
    #deadline;
    #signal;
    #closed;
    /** What makes the call safe to repeat: its key, or that it only reads. */
    #key;
    #readOnly;
    #attemptMs;
    #started = performance.now();
    #failures = 0;
    /** How many forwarded requests have got a 503 without overload. */
    #refusals = 0;
    /** When each node's Retry-After ends. */
    #notBefore;
    #last;
    /** Whether some attempt may have been applied. No later failure takes that back. */
    #uncertain = false;
    constructor(budget, timeout, signal, closed, key, readOnly = false) {
        this.#budget = budget;
        this.#deadline = performance.now() + checkTimeout(timeout);
        this.#signal = signal;
        this.#closed = closed;
        this.#key = key;
        this.#readOnly = readOnly;
        this.#attemptMs = readOnly || key !== undefined ? FIRST_ATTEMPT_MS : MAX_TIMEOUT_MS;
    }
    /** Makes one attempt. It throws if the call is over before that. A command needs its type's `map`. */
    async attempt(peer, send, map) {
        const notBefore = this.#notBefore?.get(peer) ?? 0;
        if (notBefore > performance.now())
            await this.#pause(notBefore - performance.now());
        const remaining = Math.ceil(this.#deadline - performance.now());
        if (remaining <= 0 || this.#signal?.aborted || this.#closed.aborted)
            throw this.#error();
        const limit = Math.min(remaining, this.#attemptMs);
        const { result, cancel } = send(this.#repeatable(map) ? limit : remaining);
        const expire = () => {
            if (limit >= FIRST_ATTEMPT_MS && !this.#budget.refusedLately())
                avoid(peer);
            peer.probe(); // the node may hang, or only the entity
            cancel(new Error(`${peer.address} has not answered in time`));
        };
        // The extra second lets a node that is alive report the timeout itself.
        const patience = Math.min(remaining, limit + 1000);
        let timer = setTimeout(() => {
            if (patience === remaining || this.#repeatable(map))
                expire(); // the map may have arrived since
            else
                timer = setTimeout(expire, remaining - patience);
        }, patience);
        const removeListener = onAbort(this.#signal, () => cancel(this.#signal?.reason));
        const giveUp = (cause) => {
            if (this.#repeatable(map))
                cancel(cause);
        };
        peer.onSilence.add(giveUp);
        const outcome = await result;
        peer.onSilence.delete(giveUp);
        clearTimeout(timer);
        removeListener();
        if (outcome.kind === "reply")
            this.#budget.recordSuccess();
        else if (!this.#signal?.aborted)
            leaveAfter(peer, outcome);
        return outcome;
    }
    /** Waits until the next attempt is due, or throws if there must be none. */
    async recover(peer, failure, map, direct = false) {
        const problem = failure.kind === "problem" ? failure.problem : undefined;
        // An attempt that the deadline cuts short says less about the cause than the one before it.
        if (failure.kind === "problem" || !this.#last || performance.now() < this.#deadline - 1)
            this.#last = failure;
        if (problem && isFinal(problem))
            throw this.#finalError(problem);
        if (!this.#readOnly && mayBeApplied(failure)) {
            this.#uncertain = true;
            if (this.#key !== undefined && map && map.durable === undefined) {
                await pause(Math.max(0, this.#deadline - performance.now()), [this.#signal, this.#closed], map.refresh());
            }
            // Until the map says "durable", an older node may have ignored an automatic key.
            if (map?.durable === false || (!map?.durable && isAutomatic(this.#key ?? "")))
                this.#key = undefined;
            if (!this.#repeatable(map))
                throw this.#error();
        }
        if (mayBeApplied(failure) || isOverload(failure))
            this.#attemptMs *= 2;
        await this.#backOff(peer, failure, direct);
    }
    /**
     * Waits after a failure. A direct request gets a 503 during a failover, which a forwarded one waits out at the node.
     * So only the retries of a forwarded one slow down.
     */
    #backOff(peer, failure, direct) {
        if (isOverload(failure))
            return this.#awaitBudget(overloadMs(failure, 0));
        const now = performance.now();
        const delay = backoffMs(this.#failures++, Math.max(FAILOVER_PAUSE_MS, (now - this.#started - FAILOVER_MS) / 2));
        if (failure.kind !== "problem")
            return this.#pause(delay);
        const { problem, retryAfterMs = 0 } = failure;
        if (isForeign(problem))
            return this.#pause(Math.max(delay, retryAfterMs));
        if (problem.status !== 503 || direct)
            return this.#pause(delay);
        this.#notBefore ??= new Map();
        this.#notBefore.set(peer, now + retryAfterMs);
        const ms = backoffMs(this.#refusals++);
        return this.#refusals > FREE_RETRIES ? this.#awaitBudget(ms) : this.#pause(ms);
    }
    /** Waits for `ms`, and then for budget. Without that it throws at the deadline, so that a loop adds no load. */
    async #awaitBudget(ms) {
        this.#budget.recordRefusal();
        const signals = [this.#signal, this.#closed];
        const left = () => this.#deadline - performance.now();
        const margin = Math.min(Math.max(left() / 4, MIN_ATTEMPT_MS), 1000); // a later retry would be cut short
        if (ms < left() - margin) {
            await pause(ms, signals);
            if (signals.some((signal) => signal?.aborted))
                throw this.#error();
            if (await this.#budget.acquire((granted) => pause(Math.max(0, left() - margin), signals, granted)))
                return;
        }
        await pause(Math.max(0, left() - MIN_ATTEMPT_MS), signals);
        throw this.#error();
    }
    async #pause(ms) {
        if (performance.now() + ms >= this.#deadline)
            throw this.#error();
        await pause(ms, [this.#signal, this.#closed]);
    }
    #repeatable(map) {
        return this.#readOnly || (this.#key !== undefined && map?.durable === true);
    }
    #finalError(problem) {
        // Only a refusal with a code is recorded under the key, and so says what has become of an earlier attempt.
        if (problem.status === 422 && (problem.code || !this.#uncertain)) {
            const text = problem.detail ?? problemText(problem);
            return problem.code ? new RefusedError(problem.code, text, { problem }) : new FailedError(text, { problem });
        }
        return this.#uncertain ? this.#error() : rejection(problem);
    }
    #error() {
        const last = this.#last;
        const aborted = [this.#signal, this.#closed].find((signal) => signal?.aborted);
        const failure = aborted ? { kind: "lost", sent: false, cause: aborted.reason } : last;
        const reason = failure ? failureText(failure) : "the deadline has passed";
        if (!this.#uncertain)
            return notDone(`not done: ${reason}`, failure);
        const details = detailsOf(failure);
        const next = this.#key === undefined
            ? "check its effect before you resend it"
            : "if the type is durable, resend it with this error's key";
        return new UnknownOutcomeError(`the command may have been applied: ${reason}; ${next}`, this.#key, details);
    }
}
function mayBeApplied(failure) {
    if (failure.kind === "lost")
        return failure.sent;
    // A proxy's 503 carries no promise.
    const { status, type } = failure.problem;
    return status === 503 ? !String(type).startsWith("urn:drover:problem:") : status >= 500;
}
