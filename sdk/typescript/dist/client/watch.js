// Follows the answers of a read over server-sent events, across reconnects.
import { setImmediate as nextPass } from "node:timers/promises";
import { RefusedError } from "../errors.js";
import { parse } from "../json.js";
import { failureText, notDone, onAbort, pause, reconnectMs } from "./call.js";
import { EventStream, throwIfFinal } from "./events.js";
import { leaveAfter } from "./transport.js";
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
        const stream = new EventStream(transport, peer, path, deadline - performance.now());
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
        throwIfFinal(failure, deadline === Number.POSITIVE_INFINITY);
        leaveAfter(peer, failure);
        const wait = reconnectMs(failure, failures++);
        if (performance.now() + wait >= deadline)
            throw notDone(`cannot watch: ${failureText(failure)}`, failure);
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
            if (event.name !== "message" && event.name !== "refused")
                continue;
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
