// The client of a cluster's entities.
import { randomUUID } from "node:crypto";
import { NotDoneError, UnknownOutcomeError } from "../errors.js";
import { parse, stringify } from "../json.js";
import { checkQuery } from "../query.js";
import { checkId, checkName } from "../service/protocol.js";
import { RetryBudget } from "./budget.js";
import { Call, checkTimeout, onAbort } from "./call.js";
import { indexPath } from "./find.js";
import { automaticKey, isAutomatic } from "./keys.js";
import { follow, startAfter } from "./log.js";
import { parsePage, putOf, stringifyEdit } from "./names.js";
import { Owners } from "./owners.js";
import { Router } from "./router.js";
import { currentTrace } from "./trace.js";
import { readAccepted, readJSON, segment, Transport } from "./transport.js";
import { watch } from "./watch.js";
/** Router.isDurable, for the gateway. The package does not export it. */
export let isDurable;
export class Client {
    static {
        isDurable = (client, type) => client.#router(type).isDurable();
    }
    #transport;
    #budgets = new Map();
    #timeout;
    #inject;
    #routing;
    #routers = new Map();
    #owners = new Map();
    #closing = new AbortController();
    constructor(options) {
        const { timeout = 30_000, direct = true, batch = true } = options;
        this.#transport = new Transport(options);
        this.#timeout = checkTimeout(timeout);
        this.#inject = options.trace;
        this.#routing = { direct, batch };
    }
    /** Returns a handle, without any request. `entity<typeof cart>(…)` types its messages and replies. */
    entity(type, id) {
        checkName(type, "an entity type");
        checkId(id);
        const entity = {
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
                if (parameter)
                    query.unshift(parameter);
                return this.#get(type, `${logPath(type, id)}?${query.join("&")}`, options, headers);
            },
            follow: (options = {}) => {
                return follow(this.#transport, logPath(type, id), startAfter(options.after), this.#timeout, this.#closing.signal, options);
            },
            askAndWait: (command, message, options) => this.#askAndWait(type, id, command, message, options),
        };
        return entity;
    }
    /** Yields the IDs of a type's entities that have a state. The timeout applies to each page. */
    async *list(type, options = {}) {
        let { after } = options;
        do {
            const page = await this.listPage(type, { ...options, after });
            yield* page.ids;
            if (page.escapedIds) {
                if (!options.onEscaped)
                    throw new TypeError(`type ${type} has IDs that are not UTF-8: pass onEscaped to list`);
                options.onEscaped(page.escapedIds);
            }
            after = page.next;
        } while (after);
    }
    async listPage(type, options = {}) {
        const { prefix, after, limit, onSkipped } = options;
        const query = new URLSearchParams();
        if (prefix)
            query.set("prefix", prefix);
        if (after)
            query.set("after", after);
        if (limit !== undefined)
            query.set("limit", String(limit));
        if (onSkipped)
            query.set("partial", "1");
        const path = `/entities/${segment(checkName(type, "an entity type"))}?${query}`;
        const { ids, escapedIds, next, skipped } = (await this.#get(type, path, options));
        if (skipped?.length)
            onSkipped?.(skipped);
        return { ids, ...(escapedIds?.length ? { escapedIds } : {}), ...(next ? { next } : {}) };
    }
    /** Yields the matches of a query in the order of the index. The timeout applies to each page. */
    async *find(type, index, options = {}) {
        checkQuery(options);
        let { after } = options;
        do {
            const page = await this.findPage(type, index, { ...options, after });
            yield* page.results;
            after = page.next;
        } while (after);
    }
    async findPage(type, index, options = {}) {
        return (await this.#query(type, index, false, options));
    }
    /** Returns the number of matches. Its cost grows with that number. */
    async count(type, index, options = {}) {
        return (await this.#query(type, index, true, options)).count;
    }
    /** Sends a message through a router, and returns the routee's reply. An unknown outcome is never retried. */
    askRouter(router, message, options = {}) {
        return this.#sendToRouter(router, message, options, false);
    }
    /** Returns once a node has accepted the message, which a routee then gets at most once. */
    async tellRouter(router, message, options = {}) {
        await this.#sendToRouter(router, message, options, true);
    }
    /**
     * Returns the worker or node that owns a key's shard, and waits while there is none. It answers from a cached map,
     * also while no node does. If the owner refuses a request or is unreachable, ask again with `refresh`.
     * If the type has named shards, the key is the name. It throws `BadRequestError` if that is unknown or paused.
     */
    async owner(type, key, options = {}) {
        const path = `/cluster/map/${segment(checkName(type, "a type"))}`;
        const owners = this.#owners.get(type) ?? new Owners(type, () => this.#get(type, path, {}), this.#closing.signal);
        this.#owners.set(type, owners);
        return owners.owner(key, checkTimeout(options.timeout ?? this.#timeout), options);
    }
    /**
     * Creates named shards, or changes their given fields. Like the other edits, it changes all or none, and returns
     * before the workers have followed. An unknown outcome is not retried, but the caller may repeat any edit.
     */
    putShards(type, shards, options = {}) {
        return this.#edit(type, "put", shards.map(putOf), options);
    }
    /** Stops named shards, and removes them. It ignores unknown names. */
    deleteShards(type, names, options = {}) {
        return this.#edit(type, "delete", names, options);
    }
    /** Stops named shards until `resumeShards`. */
    pauseShards(type, names, options = {}) {
        return this.#edit(type, "pause", names, options);
    }
    /** Lets paused shards start again. */
    resumeShards(type, names, options = {}) {
        return this.#edit(type, "resume", names, options);
    }
    /** Yields the named shards, sorted by name. The timeout applies to each page. */
    async *listShards(type, options = {}) {
        const query = new URLSearchParams({ prefix: options.prefix ?? "" });
        for (;;) {
            const path = `/shards/${segment(checkName(type, "a type"))}?${query}`;
            const page = (await this.#get(type, path, options, {}, parsePage));
            yield* page.shards;
            if (!page.next)
                return;
            query.set("after", page.next);
        }
    }
    /** Ends all calls and watches, and closes the connections. Idle ones do not keep a process alive. */
    close() {
        this.#closing.abort(new Error("the client is closed"));
        this.#transport.close();
    }
    /** Each type has its own, so that one in trouble cannot use up the retries of the others. */
    #budget(type) {
        const budget = this.#budgets.get(type) ?? new RetryBudget();
        this.#budgets.set(type, budget);
        return budget;
    }
    async #query(type, index, count, options) {
        const path = indexPath(type, index, count, options);
        const reply = (await this.#get(type, path, options));
        const { skipped, outdated, ...answer } = reply;
        if (outdated)
            options.onOutdated?.();
        if (skipped?.length)
            options.onSkipped?.(skipped);
        return answer;
    }
    async #get(type, path, options, headers = {}, parseText = parse) {
        const { timeout = this.#timeout, signal } = options;
        const call = new Call(this.#budget(type), timeout, signal, this.#closing.signal, undefined, true);
        for (let peer = this.#transport.anyPeer();; peer = this.#transport.anyPeer(peer)) {
            const result = await call.attempt(peer, () => this.#transport.exchange(peer, { method: "GET", path, headers }, (response) => readJSON(response, parseText)));
            if (result.kind === "reply")
                return result.value;
            await call.recover(peer, result);
        }
    }
    async #edit(type, verb, items, options) {
        if (items.length === 0)
            return;
        const { timeout = this.#timeout, signal } = options;
        const path = `/shards/${segment(checkName(type, "a type"))}`;
        const request = { path, headers: { "Content-Type": "application/json" }, body: stringifyEdit({ [verb]: items }) };
        const call = new Call(this.#budget(type), timeout, signal, this.#closing.signal, undefined);
        for (let peer = this.#transport.anyPeer();; peer = this.#transport.anyPeer(peer)) {
            const result = await call.attempt(peer, () => this.#transport.exchange(peer, { method: "PATCH", ...request }));
            if (result.kind === "reply")
                return;
            await call.recover(peer, result);
        }
    }
    async #sendToRouter(router, message, options, tell) {
        const { timeout = this.#timeout, signal } = options;
        const target = `/routers/${segment(checkName(router, "a router"))}`;
        const body = stringify(message, "message");
        const headers = { ...currentTrace(this.#inject), "Content-Type": "application/json" };
        const call = new Call(this.#budget(target), timeout, signal, this.#closing.signal, undefined);
        for (let peer = this.#transport.anyPeer();; peer = this.#transport.anyPeer(peer)) {
            const result = await call.attempt(peer, (timeoutMs) => {
                const path = `${target}?${tell ? "mode=tell" : `timeout=${timeoutMs}ms`}`;
                return this.#transport.exchange(peer, { method: "POST", path, headers, body }, tell ? readAccepted : undefined);
            });
            if (result.kind === "reply")
                return result.value;
            await call.recover(peer, result);
        }
    }
    /** The entity's record of the key says where its log ended before the command, so a retry misses no entry. */
    async #askAndWait(type, id, command, message, options) {
        const { until, timeout = this.#timeout, signal } = options;
        if (typeof until !== "function")
            throw new TypeError("until must be a function that recognises the entry");
        const key = options.key ?? randomUUID();
        const deadline = performance.now() + timeout;
        const reply = await this.#send(type, id, command, message, { key, timeout, signal }, false);
        const over = new AbortController();
        const timer = setTimeout(() => over.abort(), signal?.aborted ? 0 : Math.max(0, deadline - performance.now()));
        const removeListener = onAbort(signal, () => over.abort());
        const start = { parameter: `${isAutomatic(key) ? "command_id" : "key"}=${encodeURIComponent(key)}` };
        const entries = follow(this.#transport, logPath(type, id), start, Infinity, this.#closing.signal, over);
        try {
            for await (const entry of entries)
                if (until(entry.value, reply))
                    return entry;
        }
        catch (cause) {
            if (!(cause instanceof NotDoneError))
                throw cause;
            const text = `the command has run, but its log cannot be followed: ${cause.message}`;
            throw new UnknownOutcomeError(text, key, { problem: cause.problem, cause });
        }
        finally {
            clearTimeout(timer);
            removeListener();
        }
        throw new UnknownOutcomeError("the command has run, but no entry has matched yet: call again with this error's key", key);
    }
    async #send(type, id, command, message, options, tell) {
        const key = this.#key(options.key);
        const { timeout = this.#timeout, signal } = options;
        const call = new Call(this.#budget(type), timeout, signal, this.#closing.signal, key);
        return this.#router(type).send({ id, body: commandBody(command, message), key, tell, trace: currentTrace(this.#inject) }, call);
    }
    #router(type) {
        const router = this.#routers.get(type) ?? new Router(this.#transport, type, this.#routing);
        this.#routers.set(type, router);
        return router;
    }
    #key(given) {
        if (given === null)
            return undefined;
        if (given === undefined)
            return automaticKey();
        // In a header, the node would drop outer spaces and quotes. In a batch it would not.
        if (/^[ -~]{1,255}$/.test(given) && !/^[ "]| $/.test(given))
            return given;
        throw new TypeError("a key must have 1 to 255 printable ASCII characters, and no spaces or quotes around it");
    }
}
function logPath(type, id) {
    return `/entities/${segment(type)}/${segment(id)}/log`;
}
/** A missing message is sent as {}: compiled-in kinds do not accept null. */
function commandBody(command, message = {}) {
    return `{${JSON.stringify(checkName(command, "a command"))}:${stringify(message, "message")}}`;
}
