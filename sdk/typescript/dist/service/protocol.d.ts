import type { LogEntry } from "./definition.ts";
export declare const PROTOCOL_VERSION = 1;
export declare const MAX_BODY: number;
export declare const MAX_STATE: number;
export declare const MAX_ENTRY: number;
export declare const MAX_APPENDS = 10000;
export declare const MAX_EFFECT_LOG: number;
export declare const MAX_NAME = 200;
/** Once an answer has this size, each entity gets no more than its first turn. */
export declare const FULL_ANSWER: number;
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
    context?: unknown;
}
export interface EntityInput {
    id: string;
    epoch: number;
    version?: number;
    state?: unknown;
    next?: number;
    turns: TurnInput[];
}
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
