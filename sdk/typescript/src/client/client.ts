// The client of a cluster's entities.

import { randomUUID } from "node:crypto";
import type { Arguments, CommandName, MessageOf, ReadName, ReplyOf } from "../api.ts";
import { NotDoneError, UnknownOutcomeError } from "../errors.ts";
import { parse, stringify } from "../json.ts";
import { checkQuery, type Match } from "../query.ts";
import type { LogEntry } from "../service/definition.ts";
import { checkId, checkName } from "../service/protocol.ts";
import { RetryBudget } from "./budget.ts";
import { Call, type CallOptions, checkTimeout, onAbort } from "./call.ts";
import { type CountOptions, type FindOptions, type FindPage, indexPath } from "./find.ts";
import { automaticKey, isAutomatic } from "./keys.ts";
import { type CursorEntry, type FollowOptions, follow, type LogPage, type ReadLogOptions, startAfter } from "./log.ts";
import { type NamedShard, parsePage, putOf, type ShardStatus, stringifyEdit } from "./names.ts";
import { type Owner, type OwnerOptions, Owners } from "./owners.ts";
import { Router } from "./router.ts";
import { currentTrace, type InjectTrace } from "./trace.ts";
import { type Peer, readAccepted, readJSON, segment, Transport } from "./transport.ts";
import { type WatchOptions, watch } from "./watch.ts";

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
  watch<Name extends ReadName<S>>(
    command: Name,
    ...rest: Arguments<S, Name, WatchOptions>
  ): AsyncGenerator<ReplyOf<S, Name>, void>;
  /** Returns a page of the log. */
  readLog<Value = unknown>(options?: ReadLogOptions): Promise<LogPage<Value>>;
  /** Yields every committed entry of the log once and in order, including future ones. */
  follow<Value = unknown>(options?: FollowOptions): AsyncGenerator<CursorEntry<Value>, void>;
  /** Sends a command, and returns the first matching entry since it ran. The timeout covers both. */
  askAndWait<Name extends CommandName<S>, Value = unknown>(
    command: Name,
    message: MessageOf<S, Name>,
    options: WaitOptions<ReplyOf<S, Name>, Value>,
  ): Promise<LogEntry<Value>>;
}

/** Router.isDurable, for the gateway. The package does not export it. */
export let isDurable: (client: Client, type: string) => Promise<boolean | undefined>;

export class Client {
  static {
    isDurable = (client, type) => client.#router(type).isDurable();
  }

  readonly #transport: Transport;
  readonly #budgets = new Map<string, RetryBudget>();
  readonly #timeout: number;
  readonly #inject: InjectTrace | undefined;
  readonly #routing: { direct: boolean; batch: boolean };
  readonly #routers = new Map<string, Router>();
  readonly #owners = new Map<string, Owners>();
  readonly #closing = new AbortController();

  constructor(options: ClientOptions) {
    const { timeout = 30_000, direct = true, batch = true } = options;
    this.#transport = new Transport(options);
    this.#timeout = checkTimeout(timeout);
    this.#inject = options.trace;
    this.#routing = { direct, batch };
  }

  /** Returns a handle, without any request. `entity<typeof cart>(…)` types its messages and replies. */
  entity<S = unknown>(type: string, id: string): Entity<S> {
    checkName(type, "an entity type");
    checkId(id);
    const entity: Entity = {
      type,
      id,
      ask: (command, message, options = {}) => this.#send(type, id, command, message, options, false),
      tell: async (command, message, options) => {
        await this.#send(type, id, command, message, { ...options, key: null }, true);
      },
      watch: (command, message, options = {}) => {
        const query = encodeURIComponent(commandBody(command, message));
        const path = `/entities/${segment(type)}/${segment(id)}/watch?command=${query}`;
        return watch(this.#transport, path, this.#timeout, this.#closing.signal, options);
      },
      readLog: ({ after, before, limit, ...options } = {}) => {
        const { parameter, headers } = startAfter(after);
        const query = Object.entries({ before, limit })
          .filter(([, value]) => value !== undefined)
          .map(([name, value]) => `${name}=${encodeURIComponent(String(value))}`);
        if (parameter) query.unshift(parameter);
        return this.#get(type, `${logPath(type, id)}?${query.join("&")}`, options, headers) as Promise<never>;
      },
      follow: (options = {}) => {
        return follow(
          this.#transport,
          logPath(type, id),
          startAfter(options.after),
          this.#timeout,
          this.#closing.signal,
          options,
        ) as never;
      },
      askAndWait: (command, message, options) =>
        this.#askAndWait(type, id, command, message, options as WaitOptions) as Promise<never>,
    };
    return entity as Entity<S>;
  }

  /** Yields the IDs of a type's entities that have a state. The timeout applies to each page. */
  async *list(type: string, options: ListOptions = {}): AsyncGenerator<string, void> {
    let { after } = options;
    do {
      const page = await this.listPage(type, { ...options, after });
      yield* page.ids;
      if (page.escapedIds) {
        if (!options.onEscaped) throw new TypeError(`type ${type} has IDs that are not UTF-8: pass onEscaped to list`);
        options.onEscaped(page.escapedIds);
      }
      after = page.next;
    } while (after);
  }

  async listPage(type: string, options: ListOptions = {}): Promise<Page> {
    const { prefix, after, limit, onSkipped } = options;
    const query = new URLSearchParams();
    if (prefix) query.set("prefix", prefix);
    if (after) query.set("after", after);
    if (limit !== undefined) query.set("limit", String(limit));
    if (onSkipped) query.set("partial", "1");
    const path = `/entities/${segment(checkName(type, "an entity type"))}?${query}`;
    const { ids, escapedIds, next, skipped } = (await this.#get(type, path, options)) as Page & { skipped?: number[] };
    if (skipped?.length) onSkipped?.(skipped);
    return { ids, ...(escapedIds?.length ? { escapedIds } : {}), ...(next ? { next } : {}) };
  }

  /** Yields the matches of a query in the order of the index. The timeout applies to each page. */
  async *find<Fields = Record<string, unknown>>(
    type: string,
    index: string,
    options: FindOptions = {},
  ): AsyncGenerator<Match<Fields>, void> {
    checkQuery(options);
    let { after } = options;
    do {
      const page = await this.findPage<Fields>(type, index, { ...options, after });
      yield* page.results;
      after = page.next;
    } while (after);
  }

  async findPage<Fields = Record<string, unknown>>(
    type: string,
    index: string,
    options: FindOptions = {},
  ): Promise<FindPage<Fields>> {
    return (await this.#query(type, index, false, options)) as FindPage<Fields>;
  }

  /** Returns the number of matches. Its cost grows with that number. */
  async count(type: string, index: string, options: CountOptions = {}): Promise<number> {
    return ((await this.#query(type, index, true, options)) as { count: number }).count;
  }

  /** Sends a message through a router, and returns the routee's reply. An unknown outcome is never retried. */
  askRouter<Reply = unknown>(router: string, message: unknown, options: CallOptions = {}): Promise<Reply> {
    return this.#sendToRouter(router, message, options, false) as Promise<Reply>;
  }

  /** Returns once a node has accepted the message, which a routee then gets at most once. */
  async tellRouter(router: string, message: unknown, options: CallOptions = {}): Promise<void> {
    await this.#sendToRouter(router, message, options, true);
  }

  /**
   * Returns the worker or node that owns a key's shard, and waits while there is none. It answers from a cached map,
   * also while no node does. If the owner refuses a request or is unreachable, ask again with `refresh`.
   * If the type has named shards, the key is the name. It throws `BadRequestError` if that is unknown or paused.
   */
  async owner(type: string, key: string, options: OwnerOptions = {}): Promise<Owner> {
    const path = `/cluster/map/${segment(checkName(type, "a type"))}`;
    const owners = this.#owners.get(type) ?? new Owners(type, () => this.#get(type, path, {}), this.#closing.signal);
    this.#owners.set(type, owners);
    return owners.owner(key, checkTimeout(options.timeout ?? this.#timeout), options);
  }

  /**
   * Creates named shards, or changes their given fields. Like the other edits, it changes all or none, and returns
   * before the workers have followed. An unknown outcome is not retried, but the caller may repeat any edit.
   */
  putShards(type: string, shards: readonly NamedShard[], options: CallOptions = {}): Promise<void> {
    return this.#edit(type, "put", shards.map(putOf), options);
  }

  /** Stops named shards, and removes them. It ignores unknown names. */
  deleteShards(type: string, names: readonly string[], options: CallOptions = {}): Promise<void> {
    return this.#edit(type, "delete", names, options);
  }

  /** Stops named shards until `resumeShards`. */
  pauseShards(type: string, names: readonly string[], options: CallOptions = {}): Promise<void> {
    return this.#edit(type, "pause", names, options);
  }

  /** Lets paused shards start again. */
  resumeShards(type: string, names: readonly string[], options: CallOptions = {}): Promise<void> {
    return this.#edit(type, "resume", names, options);
  }

  /** Yields the named shards, sorted by name. The timeout applies to each page. */
  async *listShards(type: string, options: CallOptions & { prefix?: string } = {}): AsyncGenerator<ShardStatus, void> {
    const query = new URLSearchParams({ prefix: options.prefix ?? "" });
    for (;;) {
      const path = `/shards/${segment(checkName(type, "a type"))}?${query}`;
      const page = (await this.#get(type, path, options, {}, parsePage)) as { shards: ShardStatus[]; next?: string };
      yield* page.shards;
      if (!page.next) return;
      query.set("after", page.next);
    }
  }

  /** Ends all calls and watches, and closes the connections. Idle ones do not keep a process alive. */
  close(): void {
    this.#closing.abort(new Error("the client is closed"));
    this.#transport.close();
  }

  /** Each type has its own, so that one in trouble cannot use up the retries of the others. */
  #budget(type: string): RetryBudget {
    const budget = this.#budgets.get(type) ?? new RetryBudget();
    this.#budgets.set(type, budget);
    return budget;
  }

  async #query(type: string, index: string, count: boolean, options: FindOptions): Promise<unknown> {
    const path = indexPath(type, index, count, options);
    const reply = (await this.#get(type, path, options)) as { skipped?: number[]; outdated?: boolean };
    const { skipped, outdated, ...answer } = reply;
    if (outdated) options.onOutdated?.();
    if (skipped?.length) options.onSkipped?.(skipped);
    return answer;
  }

  async #get(type: string, path: string, options: CallOptions, headers = {}, parseText = parse): Promise<unknown> {
    const { timeout = this.#timeout, signal } = options;
    const call = new Call(this.#budget(type), timeout, signal, this.#closing.signal, undefined, true);
    for (let peer: Peer = this.#transport.anyPeer(); ; peer = this.#transport.anyPeer(peer)) {
      const result = await call.attempt(peer, () =>
        this.#transport.exchange(peer, { method: "GET", path, headers }, (response) => readJSON(response, parseText)),
      );
      if (result.kind === "reply") return result.value;
      await call.recover(peer, result);
    }
  }

  async #edit(type: string, verb: string, items: readonly unknown[], options: CallOptions): Promise<void> {
    if (items.length === 0) return;
    const { timeout = this.#timeout, signal } = options;
    const path = `/shards/${segment(checkName(type, "a type"))}`;
    const request = { path, headers: { "Content-Type": "application/json" }, body: stringifyEdit({ [verb]: items }) };
    const call = new Call(this.#budget(type), timeout, signal, this.#closing.signal, undefined);
    for (let peer: Peer = this.#transport.anyPeer(); ; peer = this.#transport.anyPeer(peer)) {
      const result = await call.attempt(peer, () => this.#transport.exchange(peer, { method: "PATCH", ...request }));
      if (result.kind === "reply") return;
      await call.recover(peer, result);
    }
  }

  async #sendToRouter(router: string, message: unknown, options: CallOptions, tell: boolean): Promise<unknown> {
    const { timeout = this.#timeout, signal } = options;
    const target = `/routers/${segment(checkName(router, "a router"))}`;
    const body = stringify(message, "message");
    const headers = { ...currentTrace(this.#inject), "Content-Type": "application/json" };
    const call = new Call(this.#budget(target), timeout, signal, this.#closing.signal, undefined);
    for (let peer: Peer = this.#transport.anyPeer(); ; peer = this.#transport.anyPeer(peer)) {
      const result = await call.attempt(peer, (timeoutMs) => {
        const path = `${target}?${tell ? "mode=tell" : `timeout=${timeoutMs}ms`}`;
        return this.#transport.exchange(
          peer,
          { method: "POST", path, headers, body },
          tell ? readAccepted : undefined,
        );
      });
      if (result.kind === "reply") return result.value;
      await call.recover(peer, result);
    }
  }

  /** The entity's record of the key says where its log ended before the command, so a retry misses no entry. */
  async #askAndWait(type: string, id: string, command: string, message: unknown, options: WaitOptions) {
    const { until, timeout = this.#timeout, signal } = options;
    if (typeof until !== "function") throw new TypeError("until must be a function that recognises the entry");
    const key = options.key ?? randomUUID();
    const deadline = performance.now() + timeout;
    const reply = await this.#send(type, id, command, message, { key, timeout, signal }, false);

    const over = new AbortController();
    const timer = setTimeout(() => over.abort(), signal?.aborted ? 0 : Math.max(0, deadline - performance.now()));
    const removeListener = onAbort(signal, () => over.abort());
    const start = { parameter: `${isAutomatic(key) ? "command_id" : "key"}=${encodeURIComponent(key)}` };
    const entries = follow(this.#transport, logPath(type, id), start, Infinity, this.#closing.signal, over);
    try {
      for await (const entry of entries) if (until(entry.value, reply)) return entry;
    } catch (cause) {
      if (!(cause instanceof NotDoneError)) throw cause;
      const text = `the command has run, but its log cannot be followed: ${cause.message}`;
      throw new UnknownOutcomeError(text, key, { problem: cause.problem, cause });
    } finally {
      clearTimeout(timer);
      removeListener();
    }
    throw new UnknownOutcomeError(
      "the command has run, but no entry has matched yet: call again with this error's key",
      key,
    );
  }

  async #send(type: string, id: string, command: string, message: unknown, options: AskOptions, tell: boolean) {
    const key = this.#key(options.key);
    const { timeout = this.#timeout, signal } = options;
    const call = new Call(this.#budget(type), timeout, signal, this.#closing.signal, key);
    return this.#router(type).send(
      { id, body: commandBody(command, message), key, tell, trace: currentTrace(this.#inject) },
      call,
    );
  }

  #router(type: string): Router {
    const router = this.#routers.get(type) ?? new Router(this.#transport, type, this.#routing);
    this.#routers.set(type, router);
    return router;
  }

  #key(given: AskOptions["key"]): string | undefined {
    if (given === null) return undefined;
    if (given === undefined) return automaticKey();
    // In a header, the node would drop outer spaces and quotes. In a batch it would not.
    if (/^[ -~]{1,255}$/.test(given) && !/^[ "]| $/.test(given)) return given;
    throw new TypeError("a key must have 1 to 255 printable ASCII characters, and no spaces or quotes around it");
  }
}

function logPath(type: string, id: string): string {
  return `/entities/${segment(type)}/${segment(id)}/log`;
}

/** A missing message is sent as {}: compiled-in kinds do not accept null. */
function commandBody(command: string, message: unknown = {}): string {
  return `{${JSON.stringify(checkName(command, "a command"))}:${stringify(message, "message")}}`;
}
