import type { LogEntry } from "../service/definition.ts";
import { type CallOptions } from "./call.ts";
import type { Transport } from "./transport.ts";
export interface ReadLogOptions extends CallOptions {
    /** Only entries after this position. By default, from the oldest that is kept. */
    after?: number | undefined;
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
}
export interface FollowOptions {
    /** Begins after this position, or after the present end. By default, with the oldest entry that is kept. */
    after?: number | "end" | undefined;
    /** Ends the iteration, without an error. */
    signal?: AbortSignal | undefined;
    /** Is told that the entries before `first` are gone, and the iteration goes on. Without it, that throws. */
    onTrimmed?: (first: number) => void;
    /** Is called whenever a connection is lost or cannot be made. */
    onDisconnect?: (reason: string) => void;
}
/** It gives up if no node has accepted it within `timeout`. After that it reconnects for as long as it takes. */
export declare function follow(transport: Transport, path: string, start: string, timeout: number, closed: AbortSignal, { signal, onTrimmed, onDisconnect }: FollowOptions): AsyncGenerator<LogEntry, void>;
