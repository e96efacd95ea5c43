// Keeps one stream open for a changing set of subscriptions.
import { HEARTBEAT_MS } from "../gateway/wire.js";
import { stringify } from "../json.js";
import { backOff } from "./request.js";
import { LOST } from "./session.js";
/** Changes within this time share one request. */
const BATCH_MS = 20;
const sizeOf = ({ name, message }) => stringify({ name, message }).length;
/** Makes a subscription resume behind an event. */
export function advance(subscription, event) {
    subscription.after = event.after ?? subscription.after;
    subscription.login = event.login ?? subscription.login;
    subscription.binding = event.binding ?? subscription.binding;
}
export class Stream {
    #session;
    #deliver;
    #subscriptions = new Map();
    /** Aborted when the set has changed. */
    #current = new AbortController();
    #reopening = false;
    constructor(session, deliver) {
        this.#session = session;
        this.#deliver = deliver;
    }
    add(subscription) {
        if (subscription.binding)
            this.#session.reached = true; // through the tab that ran the stream before
        this.#subscriptions.set(subscription.id, { ...subscription });
        this.#reopen();
    }
    /** Removes the subscriptions whose IDs have a prefix. */
    remove(prefix) {
        for (const id of this.#subscriptions.keys()) {
            if (!id.startsWith(prefix))
                continue;
            this.#subscriptions.delete(id);
            this.#reopen();
        }
    }
    #reopen() {
        if (this.#reopening)
            return;
        this.#reopening = true;
        setTimeout(() => {
            this.#reopening = false;
            this.#current.abort();
            this.#current = new AbortController();
            void this.#run(this.#current.signal);
        }, BATCH_MS);
    }
    async #run(signal) {
        for (let failures = 0; !signal.aborted && this.#subscriptions.size > 0;) {
            const [sent, began] = [[...this.#subscriptions.values()], Date.now()];
            const failure = await this.#read(signal).catch(() => LOST);
            if (signal.aborted)
                return;
            const lasted = Date.now() - began > HEARTBEAT_MS / 2;
            if (lasted)
                failures = 0;
            if (lasted && !failure)
                continue;
            // If the list is too large, only the newest of the largest subscriptions ends.
            for (const { id } of failure?.status === 413 ? sent.sort((a, b) => sizeOf(a) - sizeOf(b)).slice(-1) : sent) {
                this.#dispatch(failure && failure.status !== 503 && !failure.retry
                    ? { id, failure }
                    : { id, disconnected: (failure ?? LOST).text });
            }
            await backOff(failures++, signal);
        }
    }
    /** Reads one response to its end. */
    async #read(signal) {
        const end = new AbortController();
        const abort = () => end.abort();
        signal.addEventListener("abort", abort);
        let silence = setTimeout(abort, 4 * HEARTBEAT_MS);
        try {
            const response = await this.#session.post(stringify({ op: "stream", subscriptions: [...this.#subscriptions.values()] }), end.signal);
            if (!response.body || !response.headers.get("content-type")?.startsWith("text/event-stream"))
                return (await this.#session.outcomeOf(response)).failure;
            this.#session.reached = true;
            const reader = response.body.getReader();
            const decoder = new TextDecoder();
            for (let rest = ""; this.#subscriptions.size > 0;) {
                const { done, value } = await reader.read();
                if (done || signal.aborted)
                    break;
                clearTimeout(silence);
                silence = setTimeout(abort, 4 * HEARTBEAT_MS);
                const lines = decoder.decode(value, { stream: true }).split("\n");
                lines[0] = rest + lines[0]; // after splitting, so that a long line is scanned only once
                rest = lines.pop() ?? "";
                for (const line of lines)
                    if (line.startsWith("data:"))
                        this.#dispatch(JSON.parse(line.slice("data:".length)));
            }
            return undefined;
        }
        finally {
            clearTimeout(silence);
            signal.removeEventListener("abort", abort);
            abort();
        }
    }
    #dispatch(event) {
        const subscription = this.#subscriptions.get(event.id);
        if (!subscription)
            return;
        advance(subscription, event);
        if (event.failure)
            this.#subscriptions.delete(event.id);
        this.#deliver(event);
    }
}
