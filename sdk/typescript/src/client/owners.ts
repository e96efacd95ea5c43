// Finds the owner of a key in a cached shard map. Unlike a router, it never connects to an owner.

import { BadRequestError, NotDoneError } from "../errors.ts";
import { isObject } from "../json.ts";
import { type CallOptions, pause } from "./call.ts";
import { EPOCHS_MS } from "./shardmap.ts";
import { shardOf } from "./xxh64.ts";

/** The least time between two requests for the map. */
const INTERVAL_MS = 200;
/** From this age, a use of the map has it fetched again, in the background. */
const MAX_AGE_MS = 10_000;

/** The worker or node that owns a shard. */
export interface Owner {
  name: string;
  /** As a worker has given it, which may be empty; or the HTTP address of a node. */
  address: string;
  shard: number;
  epoch: number;
}

export interface OwnerOptions extends CallOptions {
  /** Fetches the map first. Concurrent calls share a fetch. */
  refresh?: boolean | undefined;
}

interface View {
  cluster?: string;
  revision: number;
  key_separator?: string;
  nodes: { name: string; http?: string; address?: string }[] | null;
  owners: number[];
  epochs: number[];
  names?: NamedShard[];
}

interface NamedShard {
  name: string;
  shard: number;
  owner: number;
  epoch: number;
  paused?: boolean;
}

/** The map of one type. */
export class Owners {
  readonly #type: string;
  readonly #get: () => Promise<unknown>;
  readonly #closed: AbortSignal;
  #view: View | undefined;
  /** Undefined unless the shards have names. */
  #names: Map<string, NamedShard> | undefined;
  #fetchedAt = -Infinity;
  /** The start of the last fetch that succeeded. */
  #checkedAt = -Infinity;
  /** For the next request. */
  #readyAt = -Infinity;
  #fetching: Promise<Error | undefined> | undefined;

  constructor(type: string, get: () => Promise<unknown>, closed: AbortSignal) {
    this.#type = type;
    this.#get = get;
    this.#closed = closed;
  }

  async owner(key: string, timeout: number, { refresh, signal }: OwnerOptions): Promise<Owner> {
    const cached = refresh || this.#closed.aborted ? undefined : this.#find(key);
    if (cached && performance.now() - this.#checkedAt > MAX_AGE_MS) void this.#refresh();
    if (cached) return cached;
    const began = performance.now();
    const deadline = began + timeout;
    const signals = [signal, this.#closed];
    let reason = "no node has answered with the shard map";
    while (performance.now() < deadline && !signals.some((each) => each?.aborted)) {
      const outcome: { done?: true; error?: Error | undefined } = {};
      const fetched = this.#refresh().then((error) => void Object.assign(outcome, { done: true, error }));
      await pause(deadline - performance.now(), signals, fetched);
      if (!outcome.done) break;
      if (outcome.error instanceof BadRequestError) throw outcome.error;
      const owner = outcome.error ? undefined : this.#find(key);
      if (owner) return owner;
      if (!outcome.error && this.#checkedAt >= began) this.#checkName(key); // an earlier fetch may miss a put
      reason = outcome.error?.message ?? "the key's shard has no owner";
    }
    const cause = signals.find((each) => each?.aborted)?.reason;
    throw new NotDoneError(`type ${this.#type}: ${cause?.message ?? reason}`, { cause });
  }

  #find(key: string): Owner | undefined {
    if (!this.#view) return undefined;
    const { nodes, owners, epochs, key_separator: separator } = this.#view;
    const hashed = (shard: number) => ({ shard, owner: owners[shard] ?? -1, epoch: epochs[shard] ?? 0 });
    const found = this.#names ? this.#names.get(key) : hashed(shardOf(key, owners.length, separator));
    const node = found && nodes?.[found.owner];
    if (!node) return undefined;
    return { name: node.name, address: node.address || node.http || "", shard: found.shard, epoch: found.epoch };
  }

  #checkName(key: string): void {
    if (!this.#names) return;
    const found = this.#names.get(key);
    const name = JSON.stringify(key);
    if (!found) throw new BadRequestError(`type ${this.#type} has no shard ${name}: put it first`);
    if (found.paused) throw new BadRequestError(`shard ${name} of type ${this.#type} is paused: resume it`);
  }

  /** Starts a fetch unless one is running. It never rejects. */
  #refresh(): Promise<Error | undefined> {
    this.#fetching ??= this.#fetch()
      .catch((error) => error)
      .finally(() => {
        this.#fetching = undefined;
        this.#readyAt = performance.now() + INTERVAL_MS;
      });
    return this.#fetching;
  }

  async #fetch(): Promise<undefined> {
    await pause(Math.max(this.#readyAt - performance.now(), 0), [this.#closed]);
    const began = performance.now();
    const view = await this.#get();
    if (!isView(view)) throw new NotDoneError("the answer is not a shard map: check the address");
    const old = this.#view;
    const lags = old && old.cluster === view.cluster && view.revision < old.revision;
    this.#checkedAt = began;
    if (lags && this.#checkedAt - this.#fetchedAt < EPOCHS_MS) return;
    this.#view = view;
    this.#names = view.names && new Map(view.names.map((each) => [each.name, each]));
    this.#fetchedAt = this.#checkedAt;
  }
}

function isView(view: unknown): view is View {
  if (!isObject(view) || !view.shards) return false;
  return [view.owners, view.epochs].every((list) => Array.isArray(list) && list.length === view.shards);
}
