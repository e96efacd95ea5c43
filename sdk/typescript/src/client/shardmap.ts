// The cached owners of one type's shards.

import { isObject } from "../json.ts";
import { isReachable, type Peer, segment, type Transport } from "./transport.ts";
import { shardOf } from "./xxh64.ts";

const MAX_AGE_MS = 30_000;
/** The least time between two requests for the map. */
const MIN_AGE_MS = 1000;
const TIMEOUT_MS = 5000;

export class ShardMap {
  /** False once a node has said that the type's entities forget their keys when they move or restart. */
  keepsKeys = true;
  readonly #transport: Transport;
  readonly #type: string;
  #shards: { owner: Peer | undefined; epoch: number }[] = [];
  #requestedAt = Number.NEGATIVE_INFINITY;

  constructor(transport: Transport, type: string) {
    this.#transport = transport;
    this.#type = type;
  }

  /** Returns the owner if it is known and reachable. No call waits for the map: it is fetched in the background. */
  owner(id: string): Peer | undefined {
    const known = this.#shards.length > 0 ? this.#shards[shardOf(id, this.#shards.length)]?.owner : undefined;
    const owner = known && isReachable(known) ? known : undefined;
    if (performance.now() - this.#requestedAt > (owner ? MAX_AGE_MS : MIN_AGE_MS)) void this.#refresh();
    return owner;
  }

  /** Fetches the map until it has arrived once, for a client that needs no owners. */
  load(): void {
    if (this.#shards.length === 0 && performance.now() - this.#requestedAt > MAX_AGE_MS) void this.#refresh();
  }

  /** Records an owner, unless a newer one is known. */
  update(shard: unknown, owner: Peer | undefined, epoch: unknown): void {
    const entry = typeof shard === "number" ? this.#shards[shard] : undefined;
    if (!entry || typeof epoch !== "number" || epoch < entry.epoch) return;
    entry.owner = owner;
    entry.epoch = epoch;
  }

  async #refresh(): Promise<void> {
    this.#requestedAt = performance.now();
    const path = `/cluster/map/${segment(this.#type)}`;
    const { result, cancel } = this.#transport.exchange(this.#transport.anyPeer(), { method: "GET", path });
    const timer = setTimeout(cancel, TIMEOUT_MS).unref();
    const response = await result;
    clearTimeout(timer);
    if (response.kind !== "reply" || !isObject(response.value)) return; // nodes forward in the meantime
    const { nodes, owners, epochs, durable } = response.value;
    if (typeof durable === "boolean") this.keepsKeys = durable;
    if (!Array.isArray(nodes) || !Array.isArray(owners) || !Array.isArray(epochs)) return;
    if (owners.length !== this.#shards.length) this.#shards = owners.map(() => ({ owner: undefined, epoch: 0 }));
    const peers = nodes.map((node) => this.#transport.peer(node?.http));
    for (const [shard, index] of owners.entries()) this.update(shard, peers[index], epochs[shard]);
  }
}
