// A page's requests, and their retries.
import { BadRequestError, FailedError, LogReplacedError, NotDoneError, OverloadedError, RefusedError, UnknownOutcomeError, } from "../errors.js";
import { parse, stringify } from "../json.js";
/** A durable type keeps its keys for twice as long. */
const MAX_TIMEOUT_MS = 300_000;
export const LOST = { status: 502, kind: "unknown", text: "the gateway does not answer", retry: true };
/** crypto.randomUUID would need HTTPS. */
export const randomId = () => crypto.getRandomValues(new BigUint64Array(2)).join("-");
export function backOff(failures, signal) {
    return new Promise((resolve) => {
        const timer = setTimeout(finish, signal.aborted ? 0 : Math.min(100 * 2 ** failures, 2000) * (1 + Math.random()));
        signal.addEventListener("abort", finish);
        function finish() {
            clearTimeout(timer);
            signal.removeEventListener("abort", finish);
            resolve();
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
/** Reads a response, which may be a proxy's. */
export async function outcomeOf(response) {
    const { status, headers } = response;
    const text = await response.text();
    const body = Object(headers.get("content-type")?.startsWith("application/json") && parse(text));
    if (response.ok ? "value" in body : body.failure?.kind)
        return body;
    if (status >= 500 || status === 408 || status === 429)
        return { failure: LOST };
    return { failure: { status, kind: "rejected", text: `status ${status} is not from a gateway: check the URL` } };
}
/** Once an attempt of an ask may have arrived, only a reply or a refusal settles its outcome. */
export async function call(post, request, options, key) {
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
        for (let failures = 0, repeated = false;; failures++) {
            const body = stringify({ ...request, key, repeated }, "request");
            const { value, failure } = await post(body, end.signal)
                .then(outcomeOf)
                .catch(() => ({ value: undefined, failure: LOST }));
            if (!failure)
                return value;
            repeated ||= key !== undefined && failure.kind === "unknown";
            if (failure.retry)
                await backOff(failures, end.signal);
            if (failure.retry && !end.signal.aborted && Date.now() < deadline)
                continue;
            const unknown = repeated && failure.kind !== "refused";
            throw errorOf(unknown ? { ...failure, kind: "unknown" } : failure, key);
        }
    }
    finally {
        clearTimeout(timer);
        options.signal?.removeEventListener("abort", abort);
    }
}
