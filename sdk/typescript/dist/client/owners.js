// Finds the owner of a key in a cached shard map. Unlike a router, it never connects to an owner.
import { BadRequestError, NotDoneError } from "../errors.js";
import { isObject } from "../json.js";
import { pause } from "./call.js";
import { EPOCHS_MS } from "./shardmap.js";
import { shardOf } from "./xxh64.js";
/** The least time between two requests for the map. */
const INTERVAL_MS = 200;
/** From this age, a use of the map has it fetched again, in the background. */
const MAX_AGE_MS = 10_000;
/** The map of one type. */
export class Owners {
    #type;
    #get;
    #closed;
    #view;
    #fetchedAt = -Infinity;
    /** When a node last had nothing newer. */
    #checkedAt = -Infinity;
    /** For the next request. */
    #readyAt = -Infinity;
    #fetching;
    constructor(type, get, closed) {
        this.#type = type;
        this.#get = get;
        this.#closed = closed;
    }
    async owner(key, timeout, { refresh, signal }) {
        const cached = refresh || this.#closed.aborted ? undefined : this.#find(key);
        if (cached && performance.now() - this.#checkedAt > MAX_AGE_MS)
            void this.#refresh();
        if (cached)
            return cached;
        const deadline = performance.now() + timeout;
        const signals = [signal, this.#closed];
        let reason = "no node has answered with the shard map";
        while (performance.now() < deadline && !signals.some((each) => each?.aborted)) {
            const outcome = {};
            const fetched = this.#refresh().then((error) => void Object.assign(outcome, { done: true, error }));
            await pause(deadline - performance.now(), signals, fetched);
            if (!outcome.done)
                break;
            if (outcome.error instanceof BadRequestError)
                throw outcome.error;
            const owner = outcome.error ? undefined : this.#find(key);
            if (owner)
                return owner;
            reason = outcome.error?.message ?? "the key's shard has no owner";
        }
        const cause = signals.find((each) => each?.aborted)?.reason;
        throw new NotDoneError(`type ${this.#type}: ${cause?.message ?? reason}`, { cause });
    }
    #find(key) {
        if (!this.#view)
            return undefined;
        const { nodes, owners, epochs, key_separator: separator } = this.#view;
        const shard = shardOf(key, owners.length, separator);
        const node = nodes?.[owners[shard] ?? -1];
        if (!node)
            return undefined;
        return { name: node.name, address: node.address || node.http || "", shard, epoch: epochs[shard] ?? 0 };
    }
    /** Starts a fetch unless one is running. It never rejects. */
    #refresh() {
        this.#fetching ??= this.#fetch()
            .catch((error) => error)
            .finally(() => {
            this.#fetching = undefined;
            this.#readyAt = performance.now() + INTERVAL_MS;
        });
        return this.#fetching;
    }
    async #fetch() {
        await pause(Math.max(this.#readyAt - performance.now(), 0), [this.#closed]);
        const view = await this.#get();
        if (!isView(view))
            throw new NotDoneError("the answer is not a shard map: check the address");
        const old = this.#view;
        const lags = old && old.cluster === view.cluster && view.revision < old.revision;
        this.#checkedAt = performance.now();
        if (lags && this.#checkedAt - this.#fetchedAt < EPOCHS_MS)
            return;
        this.#view = view;
        this.#fetchedAt = this.#checkedAt;
    }
}
function isView(view) {
    if (!isObject(view) || !view.shards)
        return false;
    return [view.owners, view.epochs].every((list) => Array.isArray(list) && list.length === view.shards);
}
