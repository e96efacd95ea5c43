// Sends one type's commands to one node: singly while there are few, and on the batch route when there are many.
import { isObject, parse } from "../json.js";
import { isAutomatic } from "./keys.js";
import { isSampled } from "./trace.js";
import { asProblem, readAccepted, readLines, segment, } from "./transport.js";
/** With this many commands in flight, further ones are batched. */
const MAX_SINGLES = 8;
const MAX_LINES = 1000;
const MAX_BYTES = 256 << 10;
/** How long commands go singly after a batch was rejected. */
const PAUSE_MS = 60_000;
/** Commands share a request, and its timeout, if their deadlines differ by at most this fraction of the timeout. */
const DEADLINE_SHARE = 1 / 16;
export class Batcher {
    #transport;
    #peer;
    #path;
    #headers;
    #waiting = [];
    #inFlight = 0;
    #maxBytes = MAX_BYTES;
    #pausedUntil = 0;
    constructor(transport, peer, type, direct) {
        this.#transport = transport;
        this.#peer = peer;
        this.#path = `/entities/${segment(type)}`;
        this.#headers = direct ? { "Drover-Route": "direct", "Drover-Keys": "1" } : {};
    }
    send(command, timeoutMs, mayBatch) {
        const single = !mayBatch || command.tell || isSampled(command.trace);
        const batch = !single && this.#inFlight >= MAX_SINGLES && this.#pausedUntil <= performance.now();
        const exchange = batch ? this.#enqueue(command, timeoutMs) : this.#sendSingle(command, timeoutMs);
        this.#inFlight++;
        void exchange.result.then(() => this.#inFlight--);
        return exchange;
    }
    #sendSingle({ id, body, key, tell, trace }, timeoutMs) {
        const path = `${this.#path}/${segment(id)}?${tell ? "mode=tell" : `timeout=${timeoutMs}ms`}`;
        const headers = { ...this.#headers, ...trace, "Content-Type": "application/json" };
        if (key)
            headers[isAutomatic(key) ? "Drover-Command-Id" : "Idempotency-Key"] = key;
        return this.#transport.exchange(this.#peer, { method: "POST", path, headers, body }, tell ? readAccepted : undefined);
    }
    #enqueue(command, timeoutMs) {
        const member = command.key && isAutomatic(command.key) ? "commandId" : "key";
        const key = command.key === undefined ? "" : `,"${member}":${JSON.stringify(command.key)}`;
        const entry = {
            command,
            line: `{"id":${JSON.stringify(command.id)},"message":${command.body}${key}}\n`,
            timeoutMs,
            deadline: performance.now() + timeoutMs,
            resolve: undefined,
            cancel: (cause) => settle(entry, { kind: "lost", sent: false, cause }),
        };
        const result = new Promise((resolve) => {
            entry.resolve = resolve;
        });
        // A batch is what one pass of the event loop has produced. No command waits for one to fill.
        if (this.#waiting.push(entry) === 1)
            setImmediate(() => this.#flush(this.#waiting.splice(0)));
        return { result, cancel: (cause) => entry.cancel(cause) };
    }
    #flush(entries) {
        let batch = [];
        let bytes = 0;
        const now = performance.now();
        for (const entry of entries.sort((a, b) => a.deadline - b.deadline)) {
            if (entry.deadline <= now)
                entry.cancel(new Error("the deadline has passed"));
            if (!entry.resolve)
                continue;
            const [first = entry] = batch;
            const tooLate = entry.deadline - first.deadline > first.timeoutMs * DEADLINE_SHARE;
            const size = Buffer.byteLength(entry.line);
            if (tooLate || batch.length === MAX_LINES || bytes + size > this.#maxBytes) {
                void this.#sendBatch(batch, bytes);
                batch = [];
                bytes = 0;
            }
            batch.push(entry);
            bytes += size;
        }
        void this.#sendBatch(batch, bytes);
    }
    async #sendBatch(batch, bytes) {
        if (batch.length <= 1 || this.#pausedUntil > performance.now()) {
            for (const entry of batch) {
                const { result, cancel } = this.#sendSingle(entry.command, remainingMs(entry));
                entry.cancel = cancel;
                void result.then((outcome) => settle(entry, outcome));
            }
            return;
        }
        const path = `${this.#path}?timeout=${Math.max(...batch.map(remainingMs))}ms`;
        const headers = { ...this.#headers, "Content-Type": "application/x-ndjson" };
        const body = batch.map((entry) => entry.line).join("");
        const request = { method: "POST", path, headers, body };
        const peer = this.#peer;
        const exchange = this.#transport.exchange(peer, request, (response) => readResults(peer, response, batch));
        for (const entry of batch) {
            entry.cancel = (cause) => {
                settle(entry, { kind: "lost", sent: true, cause });
                if (batch.every((other) => !other.resolve))
                    exchange.cancel(cause);
            };
        }
        let result = await exchange.result;
        if (result.kind === "problem" && [400, 404, 405, 413].includes(result.problem.status)) {
            if (result.problem.status === 413)
                this.#maxBytes = Math.min(this.#maxBytes, bytes >> 1);
            else
                this.#pausedUntil = performance.now() + PAUSE_MS;
            return this.#flush(batch);
        }
        if (result.kind === "reply")
            result = { kind: "lost", sent: true, cause: new Error("its batch has ended early") };
        for (const entry of batch)
            settle(entry, result);
    }
}
function remainingMs({ deadline }) {
    return Math.max(1, Math.ceil(deadline - performance.now()));
}
function settle(entry, result) {
    entry.resolve?.(result);
    entry.resolve = undefined;
}
async function readResults(peer, response, batch) {
    for await (const lines of readLines(response)) {
        peer.heardAt = performance.now();
        for (const text of lines) {
            const line = text.trim() === "" ? undefined : parse(text);
            if (!isObject(line) || typeof line.index !== "number" || typeof line.status !== "number")
                continue;
            const entry = batch[line.index];
            if (!entry)
                continue;
            if (line.status === 200)
                settle(entry, { kind: "reply", value: line.reply ?? null });
            else
                settle(entry, { kind: "problem", problem: asProblem(line.problem, line.status) });
        }
    }
}
