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
    /** Undefined unless the shards have names. */
    #names;
    #fetchedAt = -Infinity;
    /** The start of the last fetch that succeeded. */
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
        const began = performance.now();
        const deadline = began + timeout;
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
            if (!outcome.error && this.#checkedAt >= began)
                this.#checkName(key); // an earlier fetch may miss a put
            reason = outcome.error?.message ?? "the key's shard has no owner";
        }
        const cause = signals.find((each) => each?.aborted)?.reason;
        throw new NotDoneError(`type ${this.#type}: ${cause?.message ?? reason}`, { cause });
    }
    #find(key) {
        if (!this.#view)
            return undefined;
        const { nodes, owners, epochs, key_separator: separator } = this.#view;
        const hashed = (shard) => ({ shard, owner: owners[shard] ?? -1, epoch: epochs[shard] ?? 0 });
        const found = this.#names ? this.#names.get(key) : hashed(shardOf(key, owners.length, separator));
        const node = found && nodes?.[found.owner];
        if (!node)
            return undefined;
        return { name: node.name, address: node.address || node.http || "", shard: found.shard, epoch: found.epoch };
    }
    #checkName(key) {
        if (!this.#names)
            return;
        const found = this.#names.get(key);
        const name = JSON.stringify(key);
        if (!found)
            throw new BadRequestError(`type ${this.#type} has no shard ${name}: put it first`);
        if (found.paused)
            throw new BadRequestError(`shard ${name} of type ${this.#type} is paused: resume it`);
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
        const began = performance.now();
        const view = await this.#get();
        if (!isView(view))
            throw new NotDoneError("the answer is not a shard map: check the address");
        const old = this.#view;
        const lags = old && old.cluster === view.cluster && view.revision < old.revision;
        this.#checkedAt = began;
        if (lags && this.#checkedAt - this.#fetchedAt < EPOCHS_MS)
            return;
        this.#view = view;
        this.#names = view.names && new Map(view.names.map((each) => [each.name, each]));
        this.#fetchedAt = this.#checkedAt;
    }
}
function isView(view) {
    if (!isObject(view) || !view.shards)
        return false;
    return [view.owners, view.epochs].every((list) => Array.isArray(list) && list.length === view.shards);
}
