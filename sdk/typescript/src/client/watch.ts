// Follows the answers of a read over server-sent events, across reconnects.

import { setImmediate as nextPass } from "node:timers/promises";
import { RefusedError } from "../errors.ts";
import { parse } from "../json.ts";
import { failureText, notDone, onAbort, pause, reconnectMs } from "./call.ts";
import { EventStream, type ServerEvent, throwIfFinal } from "./events.ts";
import { leaveAfter, type Peer, type Transport } from "./transport.ts";

/** How many of the latest events wait for a busy consumer. */
const BACKLOG = 3;

export interface WatchOptions {
  /** Ends the iteration, without an error. */
  signal?: AbortSignal | undefined;
  /** Gets each refusal of the read, and the watch goes on. Without it, the iteration throws the refusal. */
  onRefused?: (error: RefusedError) => void;
  /** Is called whenever a connection is lost or cannot be made. The next answer shows that it is back. */
  onDisconnect?: (reason: string) => void;
}

/** It gives up if there is no first answer within `timeout`. After that it reconnects for as long as it takes. */
export async function* watch(
  transport: Transport,
  path: string,
  timeout: number,
  closed: AbortSignal,
  { signal, onRefused, onDisconnect }: WatchOptions,
): AsyncGenerator<unknown, void> {
  const stopped = () => closed.aborted || signal?.aborted;
  let deadline = performance.now() + timeout;
  let failures = 0;
  let peer: Peer | undefined;
  while (!stopped()) {
    peer = transport.anyPeer(peer);
    const stream = new EventStream(transport, peer, path, deadline - performance.now());
    const removeListener = onAbort(signal, () => stream.close());
    try {
      for await (const { name, data } of latest(stream.events())) {
        if (stopped()) return;
        deadline = Number.POSITIVE_INFINITY;
        failures = 0;
        if (name === "message") yield parse(data);
        if (name !== "refused") continue;
        const { code, text } = parse(data) as { code: string; text: string };
        if (!onRefused) throw new RefusedError(code, text);
        onRefused(new RefusedError(code, text));
      }
    } finally {
      removeListener();
      stream.close();
    }
    if (stopped()) return;

    const { failure } = stream;
    throwIfFinal(failure, deadline === Number.POSITIVE_INFINITY);
    leaveAfter(peer, failure);
    const wait = reconnectMs(failure, failures++);
    if (performance.now() + wait >= deadline) throw notDone(`cannot watch: ${failureText(failure)}`, failure);
    onDisconnect?.(failureText(failure));
    await pause(wait, [signal, closed]);
  }
}

/** Reads ahead of the consumer, and drops all but the latest events. `events` must not throw. */
async function* latest(events: AsyncIterable<ServerEvent>): AsyncGenerator<ServerEvent> {
  const backlog: ServerEvent[] = [];
  let ended = false;
  let wake = () => {};
  void (async () => {
    for await (const event of events) {
      if (event.name !== "message" && event.name !== "refused") continue;
      if (backlog.push(event) > BACKLOG) backlog.shift();
      wake();
    }
    ended = true;
    wake();
  })();
  for (;;) {
    await nextPass(); // takes in what has arrived while the consumer was blocking the event loop
    const event = backlog.shift();
    if (event) yield event;
    else if (ended) return;
    else
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
  }
}
