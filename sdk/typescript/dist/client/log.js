// Follows an entity's log. After a lost connection it resumes on any node, from the last cursor that it has seen.
import { TrimmedError } from "../errors.js";
import { parse } from "../json.js";
import { failureText, notDone, onAbort, pause, reconnectMs } from "./call.js";
import { EventStream, throwIfFinal } from "./events.js";
import { leaveAfter } from "./transport.js";
/** A cursor goes into a header, and its position into the query. */
export function startAfter(after) {
    if (after === undefined)
        return { parameter: "" };
    const position = /^(\d+)-[!-~]+$/.exec(String(after))?.[1];
    if (!position)
        return { parameter: `after=${encodeURIComponent(after)}` };
    return { parameter: `after=${position}`, headers: { "Drover-Log-Cursor": String(after) } };
}
/** It gives up if no node has accepted it within `timeout`. After that it reconnects for as long as it takes. */
export async function* follow(transport, path, start, timeout, closed, { signal, onTrimmed, onEdited, onDisconnect }) {
    const stopped = () => closed.aborted || signal?.aborted;
    let deadline = performance.now() + timeout;
    let from = start;
    let failures = 0;
    let lastEdit;
    let peer;
    while (!stopped()) {
        peer = transport.anyPeer(peer);
        const stream = new EventStream(transport, peer, `${path}?follow${onEdited ? "&edits" : ""}${from.parameter && `&${from.parameter}`}`, deadline - performance.now(), from.headers);
        const removeListener = onAbort(signal, () => stream.close());
        try {
            for await (const { name, id, cursor = id, data } of stream.events()) {
                if (stopped())
                    return;
                if (name === "edited" && data !== lastEdit) {
                    lastEdit = data;
                    onEdited?.(parse(data).at);
                }
                if (cursor === undefined)
                    continue;
                deadline = Number.POSITIVE_INFINITY;
                failures = 0;
                from = startAfter(cursor);
                if (name === "message")
                    yield Object.defineProperty(parse(data), "cursor", { value: cursor });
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
        throwIfFinal(stream.failure, deadline === Number.POSITIVE_INFINITY);
        const reason = failureText(stream.failure);
        leaveAfter(peer, stream.failure);
        const wait = reconnectMs(stream.failure, failures++);
        if (performance.now() + wait >= deadline)
            throw notDone(`cannot follow the log: ${reason}`, stream.failure);
        onDisconnect?.(reason);
        await pause(wait, [signal, closed]);
    }
}
