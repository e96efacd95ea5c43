import { type Peer, type Transport } from "./transport.ts";
export declare class ShardMap {
    #private;
    /** False once a node has said that the type's entities forget their keys when they move or restart. */
    keepsKeys: boolean;
    constructor(transport: Transport, type: string);
    /** Returns the owner if it is known and reachable. No call waits for the map: it is fetched in the background. */
    owner(id: string): Peer | undefined;
    /** Fetches the map until it has arrived once, for a client that needs no owners. */
    load(): void;
    /** Records an owner, unless a newer one is known. */
    update(shard: unknown, owner: Peer | undefined, epoch: unknown): void;
}
