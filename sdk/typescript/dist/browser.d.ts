import type { CommandName, MessageOf, ReadName, ReplyOf } from "./api.ts";
import { type CallOptions } from "./browser/request.ts";
import { type FollowOptions, type WatchOptions } from "./browser/subscribe.ts";
import { type Match, type Query } from "./query.ts";
import type { LogEntry } from "./service/definition.ts";
export * from "./errors.ts";
export type { CallOptions, FollowOptions, WatchOptions };
/** A login that is not in a cookie. */
export interface Login {
    /** Only tabs with the same value share a stream. */
    user: string;
    /** Returns the headers of each request, such as Authorization. */
    headers: () => Record<string, string> | Promise<Record<string, string>>;
}
export interface AskOptions extends CallOptions {
    /** The idempotency key. By default each call gets a new one. */
    key?: string | undefined;
}
/** `equal` has the values of the fields after those that the gateway's rule has fixed. */
export interface FindOptions extends Omit<Query, "prefix">, CallOptions {
    /** The `next` of an earlier page. */
    after?: string | undefined;
    /** The size of a page: at most 1000, by default 100. */
    limit?: number | undefined;
}
/** `name` is the last part of the ID, if the page reaches the entity under that name. */
export type NamedMatch<Fields> = Match<Fields> & {
    name?: string;
};
type WithoutCaller<M> = M extends {
    caller: unknown;
} ? keyof M extends "caller" ? Record<string, never> | undefined : Omit<M, "caller"> : M;
type Arguments<M, Options> = undefined extends WithoutCaller<M> ? [message?: WithoutCaller<M>, options?: Options] : [message: WithoutCaller<M>, options?: Options];
/** A handle of one entity. `S` is the type of its service. */
export interface Entity<S = unknown> {
    /** Sends a command and returns the reply. */
    ask<Name extends CommandName<S>>(command: Name, ...rest: Arguments<MessageOf<S, Name>, AskOptions>): Promise<ReplyOf<S, Name>>;
    /** Yields the answer of a read: at once, and whenever it changes. */
    watch<Name extends ReadName<S>>(command: Name, ...rest: Arguments<MessageOf<S, Name>, WatchOptions>): AsyncGenerator<ReplyOf<S, Name>, void>;
    /** Yields every entry of the log once and in order, including future ones. */
    follow<Value = unknown>(options?: FollowOptions): AsyncGenerator<LogEntry<Value> & {
        cursor: string;
    }, void>;
    /** Returns a page of the log. */
    readLog<Value = unknown>(options?: CallOptions & {
        after?: number | string;
        before?: number | "end";
        limit?: number;
    }): Promise<{
        entries: LogEntry<Value>[];
        first: number;
        last: number;
        cursor?: string;
    }>;
}
export interface Connection {
    /** Returns a handle, without any request. The gateway's rule turns the name into an ID. */
    entity<S = unknown>(type: string, name?: string): Entity<S>;
    /** Yields the matches of a query in the order of the index. */
    find<Fields = Record<string, unknown>>(type: string, index: string, options?: FindOptions): AsyncGenerator<NamedMatch<Fields>, void>;
    findPage<Fields = Record<string, unknown>>(type: string, index: string, options?: FindOptions): Promise<{
        results: NamedMatch<Fields>[];
        next?: string;
    }>;
}
/**
 * Returns a client of the gateway at `url`, which stays with the first login that it finds. Call it once in a page,
 * and again after the page itself has changed the user. On a server, it makes no request until it is used.
 */
export declare function connect(url: string, login?: Login): Connection;
