// Follows the answers of a read over server-sent events, across reconnects.
import { setImmediate as nextPass } from "node:timers/promises";
import { BadRequestError, FailedError, NotDoneError, RefusedError } from "../errors.js";
import { isObject, parse } from "../json.js";
import { backoffMs, failureText, isFinal, onAbort, pause, problemText } from "./call.js";
import { asProblem, avoid, readLines } from "./transport.js";
/** The node sends a comment every 15 s. */
const SILENCE_MS = 40_000;
/** How many of the latest events wait for a busy consumer. */
const BACKLOG = 3;
/** It gives up if there is no first answer within `timeout`. After that it reconnects for as long as it takes. */
export async function* watch(transport, path, timeout, closed, { signal, onRefused, onDisconnect }) {
    const stopped = () => closed.aborted || signal?.aborted;
    let deadline = performance.now() + timeout;
    let failures = 0;
    let peer;
    while (!stopped()) {
        peer = transport.anyPeer(peer);
        const stream = new EventStream(transport, peer, path, Math.min(SILENCE_MS, deadline - performance.now()));
        const removeListener = onAbort(signal, () => stream.close());
        try {
            for await (const { name, data } of latest(stream.events())) {
                if (stopped())
                    return;
                deadline = Number.POSITIVE_INFINITY;
                failures = 0;
                if (name === "message")
                    yield parse(data);
                if (name !== "refused")
                    continue;
                const { code, text } = parse(data);
                if (!onRefused)
                    throw new RefusedError(code, text);
                onRefused(new RefusedError(code, text));
            }
        }
        finally {
            removeListener();
            stream.close();
        }
        if (stopped())
            return;
        const { failure } = stream;
        if (failure.kind === "problem" && isFinal(failure.problem)) {
            const { problem } = failure;
            if (problem.code)
                throw new RefusedError(problem.code, problemText(problem), { problem });
            throw new (problem.status === 422 ? FailedError : BadRequestError)(problemText(problem), { problem });
        }
        const wait = backoffMs(failures++);
        if (performance.now() + wait >= deadline)
            throw new NotDoneError(`cannot watch: ${failureText(failure)}`);
        onDisconnect?.(failureText(failure));
        await pause(wait, [signal, closed]);
    }
}
/** Reads ahead of the consumer, and drops all but the latest events. `events` must not throw. */
async function* latest(events) {
    const backlog = [];
    let ended = false;
    let wake = () => { };
    void (async () => {
        for await (const event of events) {
            if (backlog.push(event) > BACKLOG)
                backlog.shift();
            wake();
        }
        ended = true;
        wake();
    })();
    for (;;) {
        await nextPass(); // takes in what has arrived while the consumer was blocking the event loop
        const event = backlog.shift();
        if (event)
            yield event;
        else if (ended)
            return;
        else
            await new Promise((resolve) => {
                wake = resolve;
            });
    }
}
/** One connection. */
class EventStream {
    /** Why the events have ended. */
    failure = { kind: "lost", sent: true, cause: "the node has ended the stream" };
    #exchange;
    #peer;
    #openTimer;
    constructor(transport, peer, path, openWithinMs) {
        const request = { method: "GET", path, headers: { Accept: "text/event-stream" } };
        this.#exchange = transport.exchange(peer, request, async (response) => response);
        this.#peer = peer;
        this.#openTimer = setTimeout(() => this.#exchange.cancel(`${peer.address} has not answered in time`), openWithinMs);
    }
    async *events() {
        const result = await this.#exchange.result;
        clearTimeout(this.#openTimer);
        if (result.kind !== "reply") {
            this.failure = result;
            return;
        }
        const response = result.value;
        response.setTimeout(SILENCE_MS, () => {
            avoid(this.#peer);
            response.destroy(new Error(`${this.#peer.address} has gone silent`));
        });
        try {
            for await (const event of parseEvents(response)) {
                if (event.name === "problem") {
                    const body = parse(event.data);
                    this.failure = { kind: "problem", problem: asProblem(body, Number(isObject(body) && body.status) || 500) };
                    return;
                }
                if (event.name === "message" || event.name === "refused")
                    yield event;
            }
        }
        catch (cause) {
            this.failure = { kind: "lost", sent: true, cause };
        }
    }
    close() {
        this.#exchange.cancel("the watch has ended");
    }
}
async function* parseEvents(response) {
    let name = "message";
    let data = [];
    for await (const lines of readLines(response)) {
        for (const line of lines) {
            if (line.startsWith("event:"))
                name = line.slice("event:".length).trim();
            if (line.startsWith("data:"))
                data.push(line.slice("data:".length));
            if (line !== "" && line !== "\r")
                continue;
            if (data.length > 0)
                yield { name, data: data.join("\n") };
            name = "message";
            data = [];
        }
    }
}
