// Turns the events of a subscription into an iteration.
import { RefusedError, TrimmedError } from "../errors.js";
import { parse } from "../json.js";
import { errorOf } from "./request.js";
/** A subscription pauses while about this many characters wait for its consumer. */
const MAX_BACKLOG = 4 << 20;
const sizeOf = (event) => 100 + (event.value?.length ?? 0);
export async function* subscribe(session, tabs, subscription, options) {
    const { signal, onDisconnect, onRefused, onTrimmed, onEdited } = options;
    if (session.unusable)
        throw session.unusable;
    // It takes no binding: a new subscription shows the entity that the name stands for now, and later calls follow it.
    subscription.login = session.bound(subscription).login;
    const backlog = [];
    let size = 0;
    let wake = () => { };
    let unsubscribe;
    function pause() {
        unsubscribe?.();
        unsubscribe = undefined;
        wake();
    }
    function deliver(event) {
        session.learn(subscription, event);
        if (subscription.op === "watch" && event.value && backlog.at(-1)?.value)
            size -= sizeOf(backlog.pop());
        // The newest event does not count, or one large answer would end every stream that repeats it.
        if (size > MAX_BACKLOG || event.failure)
            pause();
        backlog.push(event);
        size += sizeOf(event);
        wake();
    }
    // Each new stream repeats these. The answer is a value or a refusal.
    const last = {};
    signal?.addEventListener("abort", pause);
    try {
        while (!signal?.aborted) {
            const event = backlog.shift();
            if (!event) {
                await new Promise((resolve) => {
                    wake = resolve;
                    unsubscribe ??= tabs.subscribe(subscription, deliver);
                });
                continue;
            }
            size -= sizeOf(event);
            const { failure, disconnected, refused, trimmed, edited, value } = event;
            if (failure)
                throw errorOf(failure);
            if (disconnected)
                last.answer = undefined;
            if (disconnected)
                onDisconnect?.(disconnected);
            const refusal = refused && `refused ${JSON.stringify(refused)}`;
            if (refused && refusal !== last.answer) {
                if (!onRefused)
                    throw errorOf(refused);
                last.answer = refusal;
                onRefused(new RefusedError(refused.code ?? "", refused.text));
            }
            if (trimmed && trimmed !== last.trimmed) {
                if (!onTrimmed)
                    throw new TrimmedError(trimmed);
                last.trimmed = trimmed;
                onTrimmed(trimmed);
            }
            if (edited && edited !== last.edited) {
                last.edited = edited;
                onEdited?.(edited);
            }
            if (!value || value === last.answer)
                continue;
            if (subscription.op === "watch")
                last.answer = value;
            yield event.after ? Object.defineProperty(parse(value), "cursor", { value: event.after }) : parse(value);
        }
    }
    finally {
        signal?.removeEventListener("abort", pause);
        pause();
    }
}
