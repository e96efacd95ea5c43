/** Throw it to give a final, negative reply. The turn's changes are undone unless `keep` is set. */
export declare class Refusal extends Error {
    readonly name = "Refusal";
    readonly code: string;
    readonly keep: boolean;
    constructor(code: string, text?: string, options?: {
        keep?: boolean;
    });
}
/** Throw it if a message is not understood. Nothing is kept, and the caller gets status 400. */
export declare class BadMessage extends Error {
    readonly name = "BadMessage";
}
/** Throw it in an effect to fail the attempt, and to delay the next one by at least `wait`, up to an hour. */
export declare class RetryAfter extends Error {
    readonly name = "RetryAfter";
    /** In milliseconds. */
    readonly wait: number;
    /** `wait` is in milliseconds, or is the value of a Retry-After header. One that is missing or invalid counts as 0. */
    constructor(wait: number | string | null | undefined, text?: string);
}
/** What a read gets. */
export interface ReadTurn<State> {
    readonly type: string;
    readonly id: string;
    /** The node's time in milliseconds since 1970. Use it instead of Date.now(). */
    readonly now: number;
    /** The command's idempotency key, if it has one. */
    readonly key: string | undefined;
    /** Unique within the entity, and the same each time the handler runs to fetch entries. Use it for new keys. */
    readonly turnId: string;
    /** The epoch of the shard's owner. It grows when the shard moves. */
    readonly epoch: number;
    /** Whether the entity has no stored state yet. */
    readonly isNew: boolean;
    /** The position that the next entry of the log gets. */
    readonly nextPosition: number;
    /** The W3C trace context, within a trace. It is for telemetry only, and must not affect the outcome. */
    readonly traceparent?: string | undefined;
    readonly tracestate?: string | undefined;
    readonly state: Readonly<State>;
}
/** What a command, an alarm or an answer gets. All that it does here is committed together, or not at all. */
export interface Turn<State, AlarmName extends string = string, AnswerName extends string = string, EffectName extends string = string> extends ReadTurn<State> {
    /** Change it in place, or replace it. */
    state: State;
    /** In an answer, the `context` of its Send or effect. */
    readonly context?: unknown;
    /** Sets or replaces an alarm. `at` is in milliseconds since 1970. "remind:7" is one of many for "remind". */
    setAlarm(name: AlarmName | `${AlarmName}:${string}`, at: number, message?: unknown): void;
    cancelAlarm(name: AlarmName | `${AlarmName}:${string}`): void;
    /** Sends a command to an entity, exactly once and in order. The handler named by `answer` gets the result. */
    send(type: string, id: string, command: string, message?: unknown, options?: SendOptions<AnswerName>): void;
    /** Sends a command to an entity at most once. */
    tell(type: string, id: string, command: string, message?: unknown): void;
    /** Runs an effect after the commit, at least once. The handler named by `answer` gets the result. */
    effect(name: EffectName, message?: unknown, options?: EffectOptions<AnswerName>): void;
    /** Ends the unfinished effects of earlier turns that have this ID. Their answer is the refusal "cancelled". */
    cancelEffect(id: string): void;
    /** Adds a JSON value of at most 1 MiB to the entity's log, and returns its position. */
    append(value: unknown): number;
    /** Removes the log's entries up to and including a position. */
    trim(position: number): void;
    /** Deletes the state, collections and log when the turn ends, and the alarms except those set after this call. */
    delete(): void;
}
/** Selects entries by key. All bounds apply together, and an empty string is no bound. */
export interface Range {
    prefix?: string | undefined;
    /** Inclusive. */
    from?: string | undefined;
    /** Exclusive. */
    after?: string | undefined;
    /** Exclusive. */
    before?: string | undefined;
    /** Starts at the highest key. */
    reverse?: boolean | undefined;
    /** From 1 to 10 000. */
    limit: number;
}
export interface Item<Value> {
    key: string;
    value: Value;
}
/** A collection within a read. Values are copies. */
export interface ReadCollection<Value> {
    get(key: string): Value | undefined;
    /** Returns the entries that exist, after at most one round trip to the node. */
    getMany(keys: Iterable<string>): Map<string, Value>;
    count(): number;
    /** Returns entries in the order of their keys' UTF-8 bytes. */
    range(range: Range): Item<Value>[];
}
/** A collection within a turn. Its writes commit with the turn. */
export interface Collection<Value> extends ReadCollection<Value> {
    /**
     * Stores a copy. It refuses with "bad-key" unless the key is 1 to 512 bytes of valid Unicode. It fails the turn if
     * the value is a new object that lacks a key of the entry that the turn has read.
     */
    set(key: string, value: Value): void;
    /** Like `set`, for a value that is unrelated to the previous one: it needs none of that one's keys. */
    replace(key: string, value: Value): void;
    delete(key: string): void;
}
/** The declaration of a collection. */
export interface CollectionType<Value> {
    /** Only a type. */
    readonly values?: Value[];
    readonly upgrade?: ((entry: unknown) => unknown) | undefined;
}
export interface CollectionOptions<Value> {
    /**
     * Converts an older entry. It gets every entry that is read, and must return a present one as it is. Raise the
     * service's `version` with each change of it. `drover entity upgrade` stores the results.
     */
    upgrade?(entry: unknown): NoInfer<Value>;
}
/** Declares a collection: an ordered map in an entity, of which a turn loads only the entries that it reads. */
export declare function collection<Value = unknown>({ upgrade }?: CollectionOptions<Value>): CollectionType<Value>;
type Members<Values> = {
    readonly [Name in keyof Values & string]: Collection<Values[Name]>;
};
type Collections<Values> = Members<Values> & {
    readonly "~collections"?: Members<Values>;
};
type ReadCollections<Values> = {
    readonly [Name in keyof Values & string]: ReadCollection<Values[Name]>;
};
export interface SendOptions<AnswerName extends string = string> {
    /** The handler that gets the result. */
    answer?: AnswerName;
    /** Comes back to that handler as `turn.context`. Its JSON has at most 16 KiB. */
    context?: unknown;
}
export interface EffectOptions<AnswerName extends string = string> extends SendOptions<AnswerName> {
    /** Names the effect for `cancelEffect`. */
    id?: string;
    /** The time for each attempt in milliseconds, up to an hour. By default it is service.effect_timeout. */
    timeout?: number;
    /** After this many failures the answer is the refusal "gave-up". By default there is no limit. */
    attempts?: number;
    /** The wait after the first failure in milliseconds, up to an hour; by default 100. It doubles up to a minute. */
    retryDelay?: number;
    /** Gives the effect the log's entries after this position, up to the last one of this turn. At most 4 MiB. */
    logAfter?: number;
}
export interface LogEntry<Value = unknown> {
    position: number;
    value: Value;
}
/** The result of a Send or an effect. */
export type Answer<Value = unknown> = {
    value: Value;
    refused?: undefined;
} | {
    value?: undefined;
    refused: {
        code: string;
        text: string;
    };
};
export interface EffectContext {
    readonly type: string;
    readonly id: string;
    /** The same in every attempt at this effect. Pass it on as an idempotency key. */
    readonly key: string;
    /** The number of this attempt, from 1. */
    readonly attempt: number;
    /** Aborts at the timeout, on cancellation, or when the node has gone. Pass it on to whatever waits. */
    readonly signal: AbortSignal;
    /** The entries that the option `logAfter` has asked for. */
    readonly log: readonly LogEntry[];
    /** The W3C trace context of this attempt, within a trace. */
    readonly traceparent?: string | undefined;
    readonly tracestate?: string | undefined;
}
/** Anything but a promise: turns are synchronous. */
export type Reply = void | null | string | number | bigint | boolean | (object & {
    then?: never;
});
type Handler<First, Second, Result> = {
    handle(first: First, second: Second): Result;
}["handle"];
type Handlers<T, Message = unknown> = Record<string, Handler<T, Message, Reply>>;
export interface Definition<State, Commands, Reads, AlarmName extends string, AnswerName extends string, EffectName extends string, Values = unknown> {
    name: string;
    /** Names this build in `drover service list` and in the history of entities, which otherwise has a hash. */
    release?: string;
    /** The version of the state, 1 by default. A higher one needs `upgrades` or `upgrade`. */
    version?: number;
    /** Returns the state of a new entity. */
    state: () => State;
    /** Converts the states of older versions, by version. A state of any other version is refused. */
    upgrades?: {
        readonly [version: number]: (old: never) => NoInfer<State>;
    };
    /** Converts a state of any older version, and must throw if it does not know that. Prefer `upgrades`. */
    upgrade?(old: unknown, version: number): NoInfer<State>;
    /** Each becomes a member of the turn. */
    collections?: {
        [Name in keyof Values]: CollectionType<Values[Name]>;
    };
    /** Runs before each handler, as part of its turn, to move data from the state into collections. */
    migrate?(state: NoInfer<State>, turn: NoInfer<Turn<State, AlarmName, AnswerName, EffectName> & Collections<Values>>): void;
    commands: Commands;
    /** Commands that change nothing. They can be watched. */
    reads?: Reads;
    alarms?: Record<AlarmName, Handler<NoInfer<Turn<State, AlarmName, AnswerName, EffectName> & Collections<Values>>, unknown, Reply>>;
    /** Handlers for the results of Sends and effects. */
    answers?: Record<AnswerName, Handler<NoInfer<Turn<State, AlarmName, AnswerName, EffectName> & Collections<Values>>, Answer, Reply>>;
    /** The only place for outside work. After any error but a Refusal, an effect runs again. */
    effects?: Record<EffectName, Handler<unknown, EffectContext, unknown>>;
}
type Table<H> = ReadonlyMap<string, H>;
export type TurnHandler = Handler<Turn<unknown>, unknown, unknown>;
/** A checked definition. Give it to `serve`, and its type to `Client.entity`. */
export interface Service<State = unknown, Api = unknown> {
    readonly name: string;
    readonly release: string;
    readonly version: number;
    readonly state: () => State;
    readonly upgrade: ((old: unknown, version: number) => State) | undefined;
    readonly collections: readonly string[];
    /** By collection. */
    readonly entryUpgrades: Table<(entry: unknown) => unknown>;
    readonly migrate: Handler<unknown, Turn<unknown>, unknown> | undefined;
    readonly commands: Table<TurnHandler>;
    readonly reads: Table<TurnHandler>;
    readonly alarms: Table<TurnHandler>;
    readonly answers: Table<TurnHandler>;
    readonly effects: Table<Handler<unknown, EffectContext, unknown>>;
    /** Only a type, from which clients infer messages and replies. */
    readonly api?: Api;
}
/** Checks a definition and infers its types. */
export declare function defineService<State, Commands extends Handlers<Turn<State, AlarmName, AnswerName, EffectName> & Collections<NoInfer<Values>>>, Reads extends Handlers<ReadTurn<State> & ReadCollections<NoInfer<Values>>> | undefined, AlarmName extends string = never, AnswerName extends string = never, EffectName extends string = never, Values = unknown>(definition: Definition<State, Commands, Reads, AlarmName, AnswerName, EffectName, Values>): Service<State, {
    commands: Commands;
    reads: undefined extends Reads ? unknown : Reads;
    values: Values;
}>;
export {};
