import type { LogEntry } from "./definition.ts";
export declare const PROTOCOL_VERSION = 1;
export declare const MAX_BODY: number;
export declare const MAX_STATE: number;
export declare const MAX_ENTRY: number;
export declare const MAX_APPENDS = 10000;
export declare const MAX_EFFECT_LOG: number;
export declare const MAX_NAME = 200;
export declare const MAX_KEY = 512;
export declare const MAX_COLLECTIONS = 64;
export declare const MAX_READS = 10000;
export declare const MAX_WRITES = 100000;
export declare const MAX_ROUNDS = 256;
/** Limits what a turn reads from collections, what it writes, and what it replaces. */
export declare const MAX_TURN_BYTES: number;
/** Once an answer has this size, each entity gets no more than its first turn. */
export declare const FULL_ANSWER: number;
/** The answer in which `drover entity upgrade` takes one step. */
export declare const UPGRADE = "$drover.upgrade";
/** The answer in which the code only reads a state. */
export declare const CHECK = "$drover.check";
export interface UpgradeStep {
    collection: string;
    keys: string[];
    /** Asks about the defaults of the collections without an upgrade too. */
    defaults?: boolean;
}
/** In the reply to an UpgradeStep: the other collections are read as they are stored. */
export declare const NO_DEFAULTS = "*";
interface TraceInput {
    traceparent?: string;
    tracestate?: string;
}
export interface TurnInput extends TraceInput {
    command?: string;
    alarm?: string;
    answer?: string;
    message?: unknown;
    now: number;
    key?: string;
    nonce?: string;
    context?: unknown;
}
export interface EntityInput {
    id: string;
    epoch: number;
    version?: number;
    state?: unknown;
    next?: number;
    collections?: Record<string, CollectionInput>;
    turns: TurnInput[];
}
export interface CollectionInput {
    count: number;
    entries?: [string, unknown][];
    absent?: string[];
    ranges?: {
        from?: string;
        to?: string;
    }[];
}
export interface Need {
    collection: string;
    keys?: string[];
    from?: string;
    to?: string;
    limit?: number;
    reverse?: boolean;
}
export type Write = [collection: string, key: string, value?: unknown];
export interface EffectInput extends TraceInput {
    type: string;
    id: string;
    name: string;
    message?: unknown;
    key: string;
    timeout?: number;
    attempt?: number;
    log?: LogEntry[];
}
export interface Send {
    type: string;
    id: string;
    command: string;
    message: unknown;
    then?: string;
    context?: unknown;
}
export interface Effect {
    name: string;
    message: unknown;
    then?: string;
    context?: unknown;
    id?: string;
    attempts?: number;
    log?: {
        after: number;
    };
}
export interface Outcome {
    reply?: unknown;
    refused?: {
        code: string;
        text: string;
    };
    keep?: boolean;
    bad?: string;
    failed?: string;
    alarms?: Record<string, {
        at: number;
        message: unknown;
    } | null>;
    sends?: Send[];
    tells?: Send[];
    effects?: Effect[];
    cancel?: string[];
    delete?: boolean;
    append?: unknown[];
    trim?: number;
    writes?: Write[];
}
export interface EntityResult {
    version?: number;
    state?: unknown;
    turns: Outcome[];
}
/** Returns `name` if the node accepts it as the name of a command, an alarm, an effect or a code. */
export declare function checkName(name: string, what: string): string;
/** Returns the name of the handler for an alarm, which may have an item, as in "remind:7". */
export declare function alarmHandler(handlers: ReadonlyMap<string, unknown>, alarm: string): string;
/** Returns `id` if it is a valid entity ID. */
export declare function checkId(id: string): string;
export {};
