// The entry for pages, which reach entities through a gateway. It needs nothing of Node.js.

import type { CommandName, MessageOf, ReadName, ReplyOf } from "./api.ts";
import { type CallOptions, call, randomId } from "./browser/request.ts";
import { Session } from "./browser/session.ts";
import { type FollowOptions, subscribe, type WatchOptions } from "./browser/subscribe.ts";
import { Tabs } from "./browser/tabs.ts";
import { copy } from "./json.ts";
import { type Match, plain, type Query } from "./query.ts";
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
export type NamedMatch<Fields> = Match<Fields> & { name?: string };

type WithoutCaller<M> = M extends { caller: unknown }
  ? keyof M extends "caller"
    ? Record<string, never> | undefined
    : Omit<M, "caller">
  : M;
type Arguments<M, Options> =
  undefined extends WithoutCaller<M>
    ? [message?: WithoutCaller<M>, options?: Options]
    : [message: WithoutCaller<M>, options?: Options];

/** A handle of one entity. `S` is the type of its service. */
export interface Entity<S = unknown> {
  /** Sends a command and returns the reply. */
  ask<Name extends CommandName<S>>(
    command: Name,
    ...rest: Arguments<MessageOf<S, Name>, AskOptions>
  ): Promise<ReplyOf<S, Name>>;
  /** Yields the answer of a read: at once, and whenever it changes. */
  watch<Name extends ReadName<S>>(
    command: Name,
    ...rest: Arguments<MessageOf<S, Name>, WatchOptions>
  ): AsyncGenerator<ReplyOf<S, Name>, void>;
  /** Yields every entry of the log once and in order, including future ones. */
  follow<Value = unknown>(options?: FollowOptions): AsyncGenerator<LogEntry<Value> & { cursor: string }, void>;
  /** Returns a page of the log. */
  readLog<Value = unknown>(
    options?: CallOptions & { after?: number | string; before?: number | "end"; limit?: number },
  ): Promise<{ entries: LogEntry<Value>[]; first: number; last: number; cursor?: string }>;
}

export interface Connection {
  /** Returns a handle, without any request. The gateway's rule turns the name into an ID. */
  entity<S = unknown>(type: string, name?: string): Entity<S>;
  /** Yields the matches of a query in the order of the index. */
  find<Fields = Record<string, unknown>>(
    type: string,
    index: string,
    options?: FindOptions,
  ): AsyncGenerator<NamedMatch<Fields>, void>;
  findPage<Fields = Record<string, unknown>>(
    type: string,
    index: string,
    options?: FindOptions,
  ): Promise<{ results: NamedMatch<Fields>[]; next?: string }>;
}

/**
 * Returns a client of the gateway at `url`, which stays with the first login that it finds. Call it once in a page,
 * and again after the page itself has changed the user. On a server, it makes no request until it is used.
 */
export function connect(url: string, login?: Login): Connection {
  if (login && !login.user) throw new TypeError("a login needs user, so that tabs of other users do not share it");
  const address = absolute(url);
  const session = new Session(async (body, signal) => {
    const headers = { ...(await login?.headers()), "Content-Type": "application/json", "Drover-Request": randomId() };
    return fetch(address ?? url, { method: "POST", credentials: "include", headers, body, signal });
  });
  if (!address)
    session.unusable = new TypeError(`cannot reach "${url}" from here: call it in the browser, or pass a full URL`);
  // Another tab may change the login before this one's first call, which reports any failure.
  if ("document" in globalThis) call(session, { op: "login" }, {}).catch(() => {});
  const tabs = new Tabs(`drover/1 ${address} ${login?.user ?? ""}`, session);

  const connection: Connection = {
    entity<S>(type: string, name = "") {
      const entity: Entity = {
        ask: (command, message, options = {}) =>
          call(session, { op: "ask", type, name, command, message }, options, options.key ?? randomId()),
        watch: (command, message = {}, options = {}) =>
          subscribe(session, tabs, copy({ id: "", op: "watch", type, name, command, message }, "watch"), options),
        follow: (options = {}) =>
          subscribe(
            session,
            tabs,
            copy({ id: "", op: "follow", type, name, after: options.after }, "follow"),
            options,
          ) as never,
        readLog: ({ after, before, limit, ...options } = {}) =>
          call(session, { op: "log", type, name, after, before, limit }, options) as never,
      };
      return entity as Entity<S>;
    },
    async *find<Fields>(type: string, index: string, options: FindOptions = {}) {
      let { after } = options;
      do {
        const page = await connection.findPage<Fields>(type, index, { ...options, after });
        yield* page.results;
        after = page.next;
      } while (after);
    },
    async findPage(type, index, { equal, from, before, after, limit, timeout, signal, ...others } = {}) {
      const [unknown] = Object.keys(others);
      if (unknown) throw new TypeError(`a page's query has no option "${unknown}": use equal, from and before`);
      const range = { equal: equal?.map(plain), from: from && plain(from), before: before && plain(before) };
      return call(session, { op: "find", type, index, ...range, after, limit }, { timeout, signal }) as never;
    },
  };
  return connection;
}

/** Returns nothing for a relative URL outside a page, as during rendering on a server. */
function absolute(url: string): string | undefined {
  try {
    return new Request(url).url;
  } catch {
    return undefined;
  }
}
