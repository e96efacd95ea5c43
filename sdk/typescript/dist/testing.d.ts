import type { Arguments, CommandName, ReplyOf, ValuesOf } from "./api.ts";
import type { Match, Query } from "./query.ts";
import type { EffectContext, LogEntry, Service } from "./service/definition.ts";
import { type Index } from "./testindex.ts";
export { type HandlerResult, type HandlerRun, WorkerKit, type WorkerKitOptions } from "./testworker.ts";
export type { Index };
export interface TestKitOptions {
    /** The time at the start, in milliseconds since 1970. */
    now?: number;
    /** Replacements for effects, by name. The others run as they are. */
    effects?: Record<string, {
        run(message: unknown, context: EffectContext): unknown;
    }["run"]>;
    /** The indexes of node.toml, by the name of the service. A write that exceeds a limit of one is refused. */
    indexes?: Record<string, readonly Index[]>;
}
export interface TestEntity<S extends Service> {
    /** Runs a command, and then all Sends, tells, effects and due alarms that follow. It throws as a client does. */
    ask<Name extends CommandName<S>>(command: Name, ...rest: Arguments<S, Name, {
        key?: string;
    }>): Promise<ReplyOf<S, Name>>;
    /** A copy of the stored state, or undefined if there is none. */
    readonly state: ReturnType<S["state"]> | undefined;
    /** The times of the alarms that are set, by name. */
    readonly alarms: Record<string, number>;
    /** A copy of the entries of the log. */
    readonly log: LogEntry[];
    /** Stores a state, such as one of an older version. */
    seed(state: unknown, version?: number): void;
    /** Returns a copy of a collection, in key order. */
    entries<Name extends keyof ValuesOf<S> & string>(collection: Name): Map<string, ValuesOf<S>[Name]>;
    /** Adds entries to a collection. A new entity also gets its initial state. */
    seedEntries<Name extends keyof ValuesOf<S> & string>(collection: Name, entries: Iterable<readonly [string, ValuesOf<S>[Name]]>): void;
}
/** Each service hosts the entity type that has its name. Work that a node would park makes the kit throw. */
export declare class TestKit {
    #private;
    /** All Sends and tells so far. Those for a type that is not in the kit are only recorded. */
    readonly sent: {
        type: string;
        id: string;
        command: string;
        message: unknown;
    }[];
    /** All effects so far. */
    readonly effects: {
        type: string;
        id: string;
        name: string;
        message: unknown;
    }[];
    constructor(services: Service | readonly Service[], { now, effects, indexes }?: TestKitOptions);
    get now(): number;
    entity<S extends Service>(service: S, id: string): TestEntity<S>;
    /** Answers a query as a node with that index would. It throws if a value exceeds a limit of the index. */
    find(service: Service, index: Index, query?: Query): Match[];
    /** Moves the clock forward, and runs each alarm on the way at its time. */
    advance(ms: number): Promise<void>;
}
