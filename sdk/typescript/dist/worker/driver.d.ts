import type { Command, Event } from "./holder.ts";
/** What a driver may do with its worker. */
export interface Controls {
    step(event: Event): void;
    /** Returns the time of the next tick. */
    next(): number;
    /** Returns the values that a call reports for a shard. */
    load(id: number): Record<string, number>;
}
export interface Driver {
    readonly now: () => number;
    attach(controls: Controls): void;
    /** Reports whether a command is a request, which is then not sent. */
    intercept(command: Command): boolean;
    /** Sleeps for a handler. It returns undefined for a signal that is not a handler's. */
    sleep(ms: number, signal: AbortSignal): Promise<void> | undefined;
}
/** By the options of the worker. */
export declare const drivers: WeakMap<object, Driver>;
