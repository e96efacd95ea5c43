// Follows an entity's log. After a lost connection it resumes on any node, from the last cursor that it has seen.

import { TrimmedError } from "../errors.ts";
import { parse } from "../json.ts";
import type { LogEntry } from "../service/definition.ts";
import { type CallOptions, failureText, notDone, onAbort, pause, reconnectMs } from "./call.ts";
import { EventStream, throwIfFinal } from "./events.ts";
import { leaveAfter, type Peer, type Transport } from "./transport.ts";

export interface ReadLogOptions extends CallOptions {
  /** Only entries after this position or cursor. By default, from the oldest that is kept. */
  after?: number | string | undefined;
  /** Only entries before this position, or before the end. The page then has the last of them. */
  before?: number | "end" | undefined;
  /** At most this many entries: 1 to 1000, by default 100. */
  limit?: number | undefined;
}

export interface LogPage<Value = unknown> {
  /** In ascending order. */
  entries: LogEntry<Value>[];
  /** The oldest position that is kept; `last + 1` if none is. */
  first: number;
  /** The latest position that was used. */
  last: number;
  /** As `after`, continues behind this page. */
  cursor?: string;
  /** When an operator last changed the entity, in milliseconds since 1970. */
  edited?: number;
}

export interface CursorEntry<Value = unknown> extends LogEntry<Value> {
  /** As `after`, continues behind this entry, or throws `LogReplacedError`. It is not enumerable. */
  readonly cursor: string;
}

/** Where a read of a log begins. */
export interface LogStart {
  parameter: string;
  headers?: Record<string, string>;
}

/** A cursor goes into a header, and its position into the query. */
export function startAfter(after: number | string | undefined): LogStart {
  if (after === undefined) return { parameter: "" };
  const position = /^(\d+)-[!-~]+$/.exec(String(after))?.[1];
  if (!position) return { parameter: `after=${encodeURIComponent(after)}` };
  return { parameter: `after=${position}`, headers: { "Drover-Log-Cursor": String(after) } };
}

export interface FollowOptions {
  /** Begins after this position or cursor, or after the present "end". By default, with the oldest entry. */
  after?: number | string | undefined;
  /** Ends the iteration, without an error. */
  signal?: AbortSignal | undefined;
  /** Is told that the entries before `first` are gone, and the iteration goes on. Without it, that throws. */
  onTrimmed?: (first: number) => void;
  /** Is told when an operator changes the entity, which appends nothing. At the start, of the latest such time. */
  onEdited?: (at: number) => void;
  /** Is called whenever a connection is lost or cannot be made. */
  onDisconnect?: (reason: string) => void;
}

/** It gives up if no node has accepted it within `timeout`. After that it reconnects for as long as it takes. */
export async function* follow(
  transport: Transport,
  path: string,
  start: LogStart,
  timeout: number,
  closed: AbortSignal,
  { signal, onTrimmed, onEdited, onDisconnect }: FollowOptions,
): AsyncGenerator<CursorEntry, void> {
  const stopped = () => closed.aborted || signal?.aborted;
  let deadline = performance.now() + timeout;
  let from = start;
  let failures = 0;
  let lastEdit: string | undefined;
  let peer: Peer | undefined;
  while (!stopped()) {
    peer = transport.anyPeer(peer);
    const stream = new EventStream(
      transport,
      peer,
      `${path}?follow${onEdited ? "&edits" : ""}${from.parameter && `&${from.parameter}`}`,
      deadline - performance.now(),
      from.headers,
    );
    const removeListener = onAbort(signal, () => stream.close());
    try {
      for await (const { name, id, cursor = id, data } of stream.events()) {
        if (stopped()) return;
        if (name === "edited" && data !== lastEdit) {
          lastEdit = data;
          onEdited?.((parse(data) as { at: number }).at);
        }
        if (cursor === undefined) continue;
        deadline = Number.POSITIVE_INFINITY;
        failures = 0;
        from = startAfter(cursor);
        if (name === "message") yield Object.defineProperty(parse(data) as CursorEntry, "cursor", { value: cursor });
        if (name !== "trimmed") continue;
        const { first } = parse(data) as { first: number };
        if (!onTrimmed) throw new TrimmedError(first);
        onTrimmed(first);
      }
    } finally {
      removeListener();
      stream.close();
    }
    if (stopped()) return;

    throwIfFinal(stream.failure, deadline === Number.POSITIVE_INFINITY);
    const reason = failureText(stream.failure);
    leaveAfter(peer, stream.failure);
    const wait = reconnectMs(stream.failure, failures++);
    if (performance.now() + wait >= deadline) throw notDone(`cannot follow the log: ${reason}`, stream.failure);
    onDisconnect?.(reason);
    await pause(wait, [signal, closed]);
  }
}
