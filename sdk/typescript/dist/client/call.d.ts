import { BadRequestError, NotDoneError, type Problem } from "../errors.ts";
import type { RetryBudget } from "./budget.ts";
import type { ShardMap } from "./shardmap.ts";
import { type Exchange, type Peer, type Result } from "./transport.ts";
export type Failure = Exclude<Result, {
    kind: "reply";
}>;
export interface CallOptions {
    /** The deadline for all attempts together, in milliseconds: 1 to 300 000. */
    timeout?: number | undefined;
    signal?: AbortSignal | undefined;
}
export declare function checkTimeout(timeout: number): number;
/** Returns a growing pause with jitter, of at most a second. */
export declare function backoffMs(failures: number, limit?: number): number;
export declare function isOverload(failure: Failure | undefined): boolean;
/** Returns the pause before a stream's next connection, with jitter. */
export declare function reconnectMs(failure: Failure, failures: number): number;
/** Returns the error of a request that was certainly not applied. */
export declare function notDone(text: string, failure: Failure | undefined): NotDoneError;
/** Calls `listener` on abort. It returns a function that removes it. */
export declare function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void;
/** Waits for `ms`, until one of the signals aborts, or until `event` resolves. */
export declare function pause(ms: number, signals: (AbortSignal | undefined)[], event?: Promise<void>): Promise<void>;
export declare function problemText({ status, title, detail, hint }: Problem): string;
/** Returns the error for a request that a node has rejected. */
export declare function rejection(problem: Problem): BadRequestError;
export declare function failureText(failure: Failure): string;
/** Reports whether another attempt would get the same response. */
export declare function isFinal({ status }: Problem): boolean;
export declare class Call {
    #private;
    constructor(budget: RetryBudget, timeout: number, signal: AbortSignal | undefined, closed: AbortSignal, key: string | undefined, readOnly?: boolean);
    /** Makes one attempt. It throws if the call is over before that. A command needs its type's `map`. */
    attempt(peer: Peer, send: (timeoutMs: number) => Exchange, map?: ShardMap): Promise<Result>;
    /** Waits until the next attempt is due, or throws if there must be none. */
    recover(peer: Peer, failure: Failure, map?: ShardMap, direct?: boolean): Promise<void>;
}
