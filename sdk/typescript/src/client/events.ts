// One connection of server-sent events.

import type { IncomingMessage, OutgoingHttpHeaders } from "node:http";
import { FailedError, RefusedError } from "../errors.ts";
import { isObject, parse } from "../json.ts";
import { type Failure, isFinal, problemText, rejection } from "./call.ts";
import { asProblem, avoid, type Exchange, type Peer, readLines, type Transport } from "./transport.ts";

/** The node sends a comment every 15 s. */
const SILENCE_MS = 40_000;

export interface ServerEvent {
  /** Empty if the event has only an ID. */
  name: string;
  id: string | undefined;
  /** Only the events of a log have one. */
  cursor: string | undefined;
  data: string;
}

/** Throws if another connection would end in the same way. Once a stream has `worked`, only a node can say so. */
export function throwIfFinal(failure: Failure, worked: boolean): void {
  if (failure.kind !== "problem" || !isFinal(failure.problem)) return;
  const { problem } = failure;
  if (worked && !String(problem.type).startsWith("urn:drover:problem:")) return;
  if (problem.code) throw new RefusedError(problem.code, problemText(problem), { problem });
  throw problem.status === 422 ? new FailedError(problemText(problem), { problem }) : rejection(problem);
}

export class EventStream {
  /** Why the events have ended. */
  failure: Failure = { kind: "lost", sent: true, cause: "the node has ended the stream" };
  readonly #exchange: Exchange;
  readonly #peer: Peer;
  readonly #openTimer: NodeJS.Timeout;

  constructor(
    transport: Transport,
    peer: Peer,
    path: string,
    openWithinMs: number,
    headers: OutgoingHttpHeaders = {},
  ) {
    const request = { method: "GET", path, headers: { ...headers, Accept: "text/event-stream" } } as const;
    this.#exchange = transport.exchange(peer, request, async (response) => response);
    this.#peer = peer;
    this.#openTimer = setTimeout(
      () => this.#exchange.cancel(`${peer.address} has not answered in time`),
      Math.min(SILENCE_MS, openWithinMs),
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
        yield event;
      }
    } catch (cause) {
      this.failure = { kind: "lost", sent: true, cause };
    }
  }

  close(): void {
    this.#exchange.cancel("the stream has ended");
  }
}

async function* parseEvents(response: IncomingMessage): AsyncGenerator<ServerEvent> {
  let name = "message";
  let id: string | undefined;
  let cursor: string | undefined;
  let data: string[] = [];
  for await (const lines of readLines(response)) {
    for (const line of lines) {
      if (line.startsWith("event:")) name = line.slice("event:".length).trim();
      if (line.startsWith("id:")) id = line.slice("id:".length).trim();
      if (line.startsWith("cursor:")) cursor = line.slice("cursor:".length).trim();
      if (line.startsWith("data:")) data.push(line.slice("data:".length));
      if (line !== "" && line !== "\r") continue;
      if (data.length > 0 || id !== undefined) {
        yield { name: data.length > 0 ? name : "", id, cursor, data: data.join("\n") };
      }
      name = "message";
      id = undefined;
      cursor = undefined;
      data = [];
    }
  }
}
