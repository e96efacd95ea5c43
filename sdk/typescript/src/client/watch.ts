// Follows the answers of a read over server-sent events, across reconnects.

import type { IncomingMessage } from "node:http";
import { setImmediate as nextPass } from "node:timers/promises";
import { BadRequestError, FailedError, NotDoneError, RefusedError } from "../errors.ts";
import { isObject, parse } from "../json.ts";
import { backoffMs, type Failure, failureText, isFinal, onAbort, pause, problemText } from "./call.ts";
import { asProblem, avoid, type Exchange, type Peer, readLines, type Transport } from "./transport.ts";

/** The node sends a comment every 15 s. */
const SILENCE_MS = 40_000;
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

interface ServerEvent {
  name: string;
  data: string;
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
    const stream = new EventStream(transport, peer, path, Math.min(SILENCE_MS, deadline - performance.now()));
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
    if (failure.kind === "problem" && isFinal(failure.problem)) {
      const { problem } = failure;
      if (problem.code) throw new RefusedError(problem.code, problemText(problem), { problem });
      throw new (problem.status === 422 ? FailedError : BadRequestError)(problemText(problem), { problem });
    }
    const wait = backoffMs(failures++);
    if (performance.now() + wait >= deadline) throw new NotDoneError(`cannot watch: ${failureText(failure)}`);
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

/** One connection. */
class EventStream {
  /** Why the events have ended. */
  failure: Failure = { kind: "lost", sent: true, cause: "the node has ended the stream" };
  readonly #exchange: Exchange;
  readonly #peer: Peer;
  readonly #openTimer: NodeJS.Timeout;

  constructor(transport: Transport, peer: Peer, path: string, openWithinMs: number) {
    const request = { method: "GET", path, headers: { Accept: "text/event-stream" } } as const;
    this.#exchange = transport.exchange(peer, request, async (response) => response);
    this.#peer = peer;
    this.#openTimer = setTimeout(
      () => this.#exchange.cancel(`${peer.address} has not answered in time`),
      openWithinMs,
    );
  }

  async *events(): AsyncGenerator<ServerEvent> {
    const result = await this.#exchange.result;
    clearTimeout(this.#openTimer);
    if (result.kind !== "reply") {
      this.failure = result;
      return;
    }
    const response = result.value as IncomingMessage;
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
        if (event.name === "message" || event.name === "refused") yield event;
      }
    } catch (cause) {
      this.failure = { kind: "lost", sent: true, cause };
    }
  }

  close(): void {
    this.#exchange.cancel("the watch has ended");
  }
}

async function* parseEvents(response: IncomingMessage): AsyncGenerator<ServerEvent> {
  let name = "message";
  let data: string[] = [];
  for await (const lines of readLines(response)) {
    for (const line of lines) {
      if (line.startsWith("event:")) name = line.slice("event:".length).trim();
      if (line.startsWith("data:")) data.push(line.slice("data:".length));
      if (line !== "" && line !== "\r") continue;
      if (data.length > 0) yield { name, data: data.join("\n") };
      name = "message";
      data = [];
    }
  }
}
