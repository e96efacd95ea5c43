/** A shard of a type with `worker.named`. A put keeps the fields that you omit, and clears those that are null. */
export interface NamedShard {
    name: string;
    /** A list omits it if it is null, or if the token may not edit. */
    data?: unknown;
    /** A selector that its worker must match. */
    require?: string | null;
    /** What it is declared to need, by metric of its type. A put replaces the whole of it. */
    load?: Record<string, number> | null;
    paused?: boolean | null;
}
/** A named shard with its placement. */
export interface ShardStatus extends NamedShard {
    require?: string;
    load?: Record<string, number>;
    state: "running" | "starting" | "moving" | "stopping" | "waiting" | "paused";
    /** It may still be stopping. */
    paused: boolean;
    /** The name of its worker. */
    owner?: string;
    /** The latest failure, if it is failing. */
    failure?: string;
}
type Members = Record<string, unknown>;
/** Parses a page of the list. */
export declare function parsePage(text: string): unknown;
/** Returns the fields to send. A listed shard passes on its pause, but ends none. */
export declare function putOf(shard: NamedShard): NamedShard;
/** Returns the body of an edit, or throws a TypeError or a BadRequestError. */
export declare function stringifyEdit(edit: Members): string;
export {};
