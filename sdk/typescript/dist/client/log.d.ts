import type { LogEntry } from "../service/definition.ts";
import { type CallOptions } from "./call.ts";
import { type Transport } from "./transport.ts";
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
export declare function startAfter(after: number | string | undefined): LogStart;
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
export declare function follow(transport: Transport, path: string, start: LogStart, timeout: number, closed: AbortSignal, { signal, onTrimmed, onEdited, onDisconnect }: FollowOptions): AsyncGenerator<CursorEntry, void>;
