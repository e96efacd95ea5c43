// A page's requests, and their retries.
import { BadRequestError, FailedError, LogReplacedError, NotDoneError, OverloadedError, RefusedError, UnknownOutcomeError, } from "../errors.js";
import { stringify } from "../json.js";
import { LOST } from "./session.js";
/** A durable type keeps its keys for twice as long. */
const MAX_TIMEOUT_MS = 300_000;
/** An attempt without an answer is followed by another after this time, which then doubles. */
const FIRST_ATTEMPT_MS = 5000;
/** How often an ask with a ticket is sent until it reaches the gateway that has issued that. */
const MAX_TICKET_POSTS = 100;
/** crypto.randomUUID would need HTTPS. */
export const randomId = () => crypto.getRandomValues(new BigUint64Array(2)).join("-");
export const backOff = (failures, signal) => sleep(Math.min(100 * 2 ** failures, 2000) * (1 + Math.random()), signal);
function sleep(ms, signal) {
    return new Promise((resolve) => {
        const timer = setTimeout(finish, signal.aborted ? 0 : ms);
        signal.addEventListener("abort", finish);
        function finish() {
            clearTimeout(timer);
            signal.removeEventListener("abort", finish);
            resolve(undefined);
        }
    });
}
export function errorOf({ kind, text, code = "", status }, key) {
    const details = { problem: { status } };
    if (kind === "refused")
        return new RefusedError(code, text, details);
    if (kind === "unknown" && key)
        return new UnknownOutcomeError(text, key, details);
    const classes = {
        failed: FailedError,
        rejected: BadRequestError,
        replaced: LogReplacedError,
        overloaded: OverloadedError,
    };
    return new (classes[kind] ?? NotDoneError)(text, details);
}
/** Sends a request until it has an outcome. Only an ask has a key. */
export async function call(session, request, options, key) {
    if (session.unusable)
        throw session.unusable;
    const { timeout = 30_000 } = options;
    if (!(timeout >= 1 && timeout <= MAX_TIMEOUT_MS))
        throw new TypeError(`timeout must be from 1 to ${MAX_TIMEOUT_MS} milliseconds`);
    const deadline = Date.now() + timeout; // timers stop while a computer sleeps, but keys still expire
    const end = new AbortController();
    const abort = () => end.abort();
    const timer = setTimeout(abort, timeout);
    options.signal?.addEventListener("abort", abort);
    try {
        if (options.signal?.aborted)
            throw new NotDoneError("the call was aborted");
        if (key !== undefined && !session.identified)
            await identify(session, end.signal, deadline);
        if (end.signal.aborted)
            throw new NotDoneError("the call was aborted");
        return await retry(session, request, end.signal, deadline, key);
    }
    finally {
        clearTimeout(timer);
        options.signal?.removeEventListener("abort", abort);
        abort(); // ends the attempts that are still open
    }
}
/** Learns the login before an ask. Otherwise the retry of a lost ask could be applied again, as another user. */
async function identify(session, signal, deadline) {
    try {
        await retry(session, { op: "login" }, signal, deadline);
    }
    catch (error) {
        const olderGateway = session.reached && error instanceof BadRequestError && error.problem?.status === 400;
        if (!olderGateway)
            throw error;
        session.identified = true;
    }
}
/** Once an attempt of an ask may have arrived, only a reply or a refusal settles its outcome. */
const settles = ({ failure }) => !failure || failure.kind === "refused";
/**
 * The first attempt that times out stays open beside the later ones. Its command may only be slow, and the gateway
 * repeats none for a type that may forget its keys.
 */
async function retry(session, request, signal, deadline, key) {
    let overdue;
    let settle = (_) => { };
    const settled = new Promise((resolve) => {
        settle = resolve;
    });
    let ticket = key === undefined ? undefined : "";
    async function post(body, signal) {
        for (let posts = 1;; posts++) {
            const outcome = await session
                .post(stringify({ ...body, ticket }, "request"), signal)
                .then((response) => session.outcomeOf(response))
                .catch(() => ({ failure: LOST }));
            if (!outcome.failure?.ticket || posts === MAX_TICKET_POSTS)
                return outcome;
            ticket = outcome.failure.ticket;
        }
    }
    for (let failures = 0, repeated = false, attemptMs = FIRST_ATTEMPT_MS;; failures++) {
        const attempt = new AbortController();
        const cancel = () => attempt.abort();
        signal.addEventListener("abort", cancel);
        const sent = post({ ...request, ...session.bound(request), key, repeated }, attempt.signal);
        let outcome = await Promise.race([settled, sent, sleep(attemptMs, attempt.signal)]);
        if (!outcome)
            attemptMs *= 2;
        if (!outcome && !overdue) {
            overdue = sent;
            void sent.then((late) => settles(late) && settle(late));
        }
        else {
            signal.removeEventListener("abort", cancel);
            cancel();
        }
        outcome ??= { failure: LOST };
        repeated ||= key !== undefined && outcome.failure?.kind === "unknown";
        if (outcome.failure?.retry) {
            const late = await Promise.race([settled, backOff(failures, signal)]);
            if (!late && !signal.aborted && Date.now() < deadline)
                continue;
            outcome = late ?? outcome;
        }
        else if (overdue && repeated && !settles(outcome)) {
            const late = await Promise.race([overdue, sleep(deadline - Date.now(), signal)]);
            if (late && settles(late))
                outcome = late;
        }
        session.learn(request, outcome);
        const { value, failure } = outcome;
        if (!failure)
            return value;
        throw errorOf(repeated && !settles(outcome) ? { ...failure, kind: "unknown" } : failure, key);
    }
}
