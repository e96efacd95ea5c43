// Follows an entity's log. After a lost connection it resumes on any node, from the last position that it has seen.
import { NotDoneError, TrimmedError } from "../errors.js";
import { parse } from "../json.js";
import { backoffMs, failureText, onAbort, pause } from "./call.js";
import { EventStream, throwIfFinal } from "./events.js";
/** It gives up if no node has accepted it within `timeout`. After that it reconnects for as long as it takes. */
export async function* follow(transport, path, start, timeout, closed, { signal, onTrimmed, onDisconnect }) {
    const stopped = () => closed.aborted || signal?.aborted;
    let deadline = performance.now() + timeout;
    let from = start;
    let failures = 0;
    let peer;
    while (!stopped()) {
        peer = transport.anyPeer(peer);
        const stream = new EventStream(transport, peer, `${path}?follow${from && `&${from}`}`, deadline - performance.now());
        const removeListener = onAbort(signal, () => stream.close());
        try {
            for await (const { name, id, data } of stream.events()) {
                if (stopped())
                    return;
                if (id === undefined)
                    continue;
                deadline = Number.POSITIVE_INFINITY;
                failures = 0;
                from = `after=${encodeURIComponent(id)}`;
                if (name === "message")
                    yield parse(data);
                if (name !== "trimmed")
                    continue;
                const { first } = parse(data);
                if (!onTrimmed)
                    throw new TrimmedError(first);
                onTrimmed(first);
            }
        }
        finally {
            removeListener();
            stream.close();
        }
        if (stopped())
            return;
        throwIfFinal(stream.failure);
        const reason = failureText(stream.failure);
        const wait = backoffMs(failures++);
        if (performance.now() + wait >= deadline)
            throw new NotDoneError(`cannot follow the log: ${reason}`);
        onDisconnect?.(reason);
        await pause(wait, [signal, closed]);
    }
}
