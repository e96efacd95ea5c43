import type { Arguments, CommandName, MessageOf, ReadName, ReplyOf } from "../api.ts";
import { type Match } from "../query.ts";
import type { LogEntry } from "../service/definition.ts";
import { type CallOptions } from "./call.ts";
import { type CountOptions, type FindOptions, type FindPage } from "./find.ts";
import { type CursorEntry, type FollowOptions, type LogPage, type ReadLogOptions } from "./log.ts";
import { type NamedShard, type ShardStatus } from "./names.ts";
import { type Owner, type OwnerOptions } from "./owners.ts";
import { type InjectTrace } from "./trace.ts";
import { type WatchOptions } from "./watch.ts";
export interface ClientOptions {
    /** One or more nodes, such as "http://127.0.0.1:8080". */
    addresses: string | readonly string[];
    /** The value of http.tokens.client. A function is called for each request, and must be quick, like reading a file. */
    token?: string | (() => string) | undefined;
    /** The default deadline of a call in milliseconds: 30 000. */
    timeout?: number;
    /** Whether commands go straight to the shard's owner. True by default. Turn it off behind a load balancer. */
    direct?: boolean;
    /** Whether concurrent commands share requests. True by default. */
    batch?: boolean;
    /** Writes the current traceparent and tracestate into `headers`. Sampled calls are not batched. */
    trace?: InjectTrace | undefined;
    /** The CA certificates for https addresses, in PEM. By default those of Node.js. */
    ca?: string | Buffer;
    /** A PEM file to read `ca` from, once. It makes https the default scheme. */
    caFile?: string | undefined;
}
export interface AskOptions extends CallOptions {
    /** The idempotency key. By default each call gets a new one. With null, an unknown outcome is not retried. */
    key?: string | null | undefined;
}
export interface WaitOptions<Reply = unknown, Value = unknown> extends CallOptions {
    /** Gets the value of each entry since the command ran, and the command's reply, until it returns true. */
    until: (value: Value, reply: Reply) => boolean;
    /** The idempotency key. A call with the same key runs nothing again, and finds the same entry. */
    key?: string | undefined;
}
export interface ListOptions extends CallOptions {
    prefix?: string;
    /** The `next` of an earlier page. */
    after?: string | undefined;
    /** The size of a page, at most 1000. */
    limit?: number;
    /** Skips unavailable shards instead of waiting for them, and gets their numbers. */
    onSkipped?: (shards: number[]) => void;
    /** Gets the IDs that are not UTF-8, percent-encoded. Without it, `list` throws when it meets one. */
    onEscaped?: (ids: string[]) => void;
}
export interface Page {
    ids: string[];
    /** The IDs that are not UTF-8, percent-encoded. Absent if there are none. */
    escapedIds?: string[];
    /** Absent on the last page. */
    next?: string;
}
/** A handle of one entity. `S` is the type of its service. */
export interface Entity<S = unknown> {
    readonly type: string;
    readonly id: string;
    /** Sends a command and returns the reply. */
    ask<Name extends CommandName<S>>(command: Name, ...rest: Arguments<S, Name, AskOptions>): Promise<ReplyOf<S, Name>>;
    /** Returns once a node has accepted the command, which is then applied at most once. */
    tell<Name extends CommandName<S>>(command: Name, ...rest: Arguments<S, Name, CallOptions>): Promise<void>;
    /** Yields the answer of a read: at once, whenever it changes, and after each reconnect. */
    watch<Name extends ReadName<S>>(command: Name, ...rest: Arguments<S, Name, WatchOptions>): AsyncGenerator<ReplyOf<S, Name>, void>;
    /** Returns a page of the log. */
    readLog<Value = unknown>(options?: ReadLogOptions): Promise<LogPage<Value>>;
    /** Yields every committed entry of the log once and in order, including future ones. */
    follow<Value = unknown>(options?: FollowOptions): AsyncGenerator<CursorEntry<Value>, void>;
    /** Sends a command, and returns the first matching entry since it ran. The timeout covers both. */
    askAndWait<Name extends CommandName<S>, Value = unknown>(command: Name, message: MessageOf<S, Name>, options: WaitOptions<ReplyOf<S, Name>, Value>): Promise<LogEntry<Value>>;
}
/** Router.isDurable, for the gateway. The package does not export it. */
export declare let isDurable: (client: Client, type: string) => Promise<boolean | undefined>;
export declare class Client {
    #private;
    constructor(options: ClientOptions);
    /** Returns a handle, without any request. `entity<typeof cart>(…)` types its messages and replies. */
    entity<S = unknown>(type: string, id: string): Entity<S>;
    /** Yields the IDs of a type's entities that have a state. The timeout applies to each page. */
    list(type: string, options?: ListOptions): AsyncGenerator<string, void>;
    listPage(type: string, options?: ListOptions): Promise<Page>;
    /** Yields the matches of a query in the order of the index. The timeout applies to each page. */
    find<Fields = Record<string, unknown>>(type: string, index: string, options?: FindOptions): AsyncGenerator<Match<Fields>, void>;
    findPage<Fields = Record<string, unknown>>(type: string, index: string, options?: FindOptions): Promise<FindPage<Fields>>;
    /** Returns the number of matches. Its cost grows with that number. */
    count(type: string, index: string, options?: CountOptions): Promise<number>;
    /** Sends a message through a router, and returns the routee's reply. An unknown outcome is never retried. */
    askRouter<Reply = unknown>(router: string, message: unknown, options?: CallOptions): Promise<Reply>;
    /** Returns once a node has accepted the message, which a routee then gets at most once. */
    tellRouter(router: string, message: unknown, options?: CallOptions): Promise<void>;
    /**
     * Returns the worker or node that owns a key's shard, and waits while there is none. It answers from a cached map,
     * also while no node does. If the owner refuses a request or is unreachable, ask again with `refresh`.
     * If the type has named shards, the key is the name. It throws `BadRequestError` if that is unknown or paused.
     */
    owner(type: string, key: string, options?: OwnerOptions): Promise<Owner>;
    /**
     * Creates named shards, or changes their given fields. Like the other edits, it changes all or none, and returns
     * before the workers have followed. An unknown outcome is not retried, but the caller may repeat any edit.
     */
    putShards(type: string, shards: readonly NamedShard[], options?: CallOptions): Promise<void>;
    /** Stops named shards, and removes them. It ignores unknown names. */
    deleteShards(type: string, names: readonly string[], options?: CallOptions): Promise<void>;
    /** Stops named shards until `resumeShards`. */
    pauseShards(type: string, names: readonly string[], options?: CallOptions): Promise<void>;
    /** Lets paused shards start again. */
    resumeShards(type: string, names: readonly string[], options?: CallOptions): Promise<void>;
    /** Yields the named shards, sorted by name. The timeout applies to each page. */
    listShards(type: string, options?: CallOptions & {
        prefix?: string;
    }): AsyncGenerator<ShardStatus, void>;
    /** Ends all calls and watches, and closes the connections. Idle ones do not keep a process alive. */
    close(): void;
}
