// One call: its deadline, the pauses between its attempts, and the error that it ends with.
import { setMaxListeners } from "node:events";
import { BadRequestError, FailedError, LogReplacedError, NotDoneError, RefusedError, UnknownOutcomeError, } from "../errors.js";
import { isAutomatic } from "./keys.js";
import { avoid, isForeign } from "./transport.js";
/** It also ends all retries in time: a type that the map calls durable keeps its keys for twice as long. */
const MAX_TIMEOUT_MS = 300_000;
/** After this time an attempt is given up, if the call can be repeated. It doubles each time. */
const FIRST_ATTEMPT_MS = 5000;
/** During the first FAILOVER_MS of a call, in which a failover ends, no pause is longer than FAILOVER_PAUSE_MS. */
const FAILOVER_MS = 2000;
const FAILOVER_PAUSE_MS = 50;
export function checkTimeout(timeout) {
    if (timeout >= 1 && timeout <= MAX_TIMEOUT_MS)
        return timeout;
    throw new TypeError(`timeout must be from 1 to ${MAX_TIMEOUT_MS} milliseconds`);
}
/** Returns a growing pause with jitter, of at most a second. */
export function backoffMs(failures, limit = 1000) {
    return Math.min(1000, limit, 10 * 2 ** failures) * (0.5 + Math.random() / 2);
}
/** Calls `listener` on abort. It returns a function that removes it. */
export function onAbort(signal, listener) {
    if (!signal)
        return () => { };
    setMaxListeners(0, signal); // many calls may share one signal
    signal.addEventListener("abort", listener);
    return () => signal.removeEventListener("abort", listener);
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
    #deadline;
    #signal;
    #closed;
    /** What makes the call safe to repeat: its key, or that it only reads. */
    #key;
    #readOnly;
    #attemptMs;
    #started = performance.now();
    #failures = 0;
    #overloads = 0;
    /** When each node's Retry-After ends. */
    #notBefore;
    #last;
    /** Whether some attempt may have been applied. No later failure takes that back. */
    #uncertain = false;
    constructor(timeout, signal, closed, key, readOnly = false) {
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
            if (limit >= FIRST_ATTEMPT_MS)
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
        if (mayBeApplied(failure))
            this.#attemptMs *= 2;
        await this.#pause(this.#delay(peer, failure, direct));
    }
    /**
     * Returns the pause after a failure. A 503 means overload only if the request was not direct: a direct one also gets
     * it during a failover, which a forwarded one waits out at the node.
     */
    #delay(peer, failure, direct) {
        const now = performance.now();
        const delay = backoffMs(this.#failures++, Math.max(FAILOVER_PAUSE_MS, (now - this.#started - FAILOVER_MS) / 2));
        if (failure.kind !== "problem")
            return delay;
        const { problem, retryAfterMs = 0 } = failure;
        if (isForeign(problem))
            return Math.max(delay, retryAfterMs);
        if (problem.status !== 503 || direct)
            return delay;
        this.#notBefore ??= new Map();
        this.#notBefore.set(peer, now + retryAfterMs);
        return backoffMs(this.#overloads++);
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
        const details = failure?.kind === "problem" ? { problem: failure.problem } : { cause: failure?.cause };
        if (!this.#uncertain)
            return new NotDoneError(`not done: ${reason}`, details);
        const next = this.#key === undefined
            ? "read the entity before you resend it"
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
