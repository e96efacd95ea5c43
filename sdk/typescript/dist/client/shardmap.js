// The cached owners of one type's shards.
import { isObject } from "../json.js";
import { isReachable, segment } from "./transport.js";
import { shardOf } from "./xxh64.js";
const MAX_AGE_MS = 30_000;
/** The least time between two requests for the map. */
const MIN_AGE_MS = 1000;
const TIMEOUT_MS = 2000;
/** After this time the epochs are forgotten, because a rebuilt cluster starts them again. */
export const EPOCHS_MS = 600_000;
export class ShardMap {
    /** Whether the type's entities keep their keys when they move or restart. Undefined until a node has said. */
    durable;
    #transport;
    #type;
    #direct;
    #shards = [];
    #separator = "";
    #requestedAt = Number.NEGATIVE_INFINITY;
    #startedAt = 0;
    #cluster;
    #refreshing;
    constructor(transport, type, direct = true) {
        this.#direct = direct;
        this.#transport = transport;
        this.#type = type;
    }
    /** Returns the owner if it is known and reachable. No call waits for the map: it is fetched in the background. */
    owner(id) {
        const count = this.#shards.length;
        const known = count > 0 ? this.#shards[shardOf(id, count, this.#separator)]?.owner : undefined;
        const owner = known && isReachable(known) ? known : undefined;
        if (performance.now() - this.#requestedAt > (owner ? MAX_AGE_MS : MIN_AGE_MS))
            void this.refresh();
        return owner;
    }
    /** Fetches the map until it is known whether the type is durable, for a client that needs no owners. */
    load() {
        if (this.durable === undefined && performance.now() - this.#requestedAt > MAX_AGE_MS)
            void this.refresh();
    }
    /** Records an owner, unless a newer one is known. */
    update(shard, owner, epoch) {
        const entry = typeof shard === "number" ? this.#shards[shard] : undefined;
        // An unknown shard means that the type has been resharded.
        if (!entry && performance.now() - this.#requestedAt > MIN_AGE_MS)
            void this.refresh();
        if (!entry || typeof epoch !== "number" || epoch < entry.epoch)
            return;
        entry.owner = owner;
        entry.epoch = epoch;
    }
    /** Asks one address after the other for the map, unless that is under way. It never rejects. */
    refresh() {
        this.#refreshing ??= this.#askAll().finally(() => {
            this.#refreshing = undefined;
        });
        return this.#refreshing;
    }
    async #askAll() {
        this.#requestedAt = performance.now();
        for (const peer of new Set([this.#transport.anyPeer(), ...this.#transport.seeds])) {
            if ((await this.#ask(peer)) && this.durable !== undefined)
                return;
        }
    }
    /** Reports whether the node has sent a map. Without one, nodes forward. */
    async #ask(peer) {
        const path = `/cluster/map/${segment(this.#type)}`;
        const { result, cancel } = this.#transport.exchange(peer, { method: "GET", path });
        const timer = setTimeout(cancel, TIMEOUT_MS).unref();
        const response = await result;
        clearTimeout(timer);
        if (response.kind !== "reply" || !isObject(response.value))
            return false;
        const { cluster, nodes, owners, epochs, durable, key_separator: separator } = response.value;
        if (typeof durable === "boolean")
            this.durable = durable;
        if (!Array.isArray(nodes) || !Array.isArray(owners) || !Array.isArray(epochs))
            return false;
        const id = typeof cluster === "string" && /^[\w-]{1,64}$/.test(cluster) ? cluster : undefined;
        const replaced = id !== this.#cluster || owners.length !== this.#shards.length;
        this.#separator = typeof separator === "string" ? separator : "";
        this.#cluster = id;
        this.#transport.cluster = id;
        if (replaced || performance.now() - this.#startedAt > EPOCHS_MS) {
            this.#shards = owners.map(() => ({ owner: undefined, epoch: 0 }));
            this.#startedAt = performance.now();
        }
        const peers = nodes.map((node) => this.#transport.peer(node?.http));
        if (this.#direct)
            this.#transport.owners.set(this.#type, peers.filter((peer) => peer !== undefined));
        for (const [shard, index] of owners.entries())
            this.update(shard, peers[index], epochs[shard]);
        return true;
    }
}
