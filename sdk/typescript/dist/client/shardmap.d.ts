import { type Peer, type Transport } from "./transport.ts";
export declare class ShardMap {
    #private;
    constructor(transport: Transport, type: string);
    /** Returns the owner if it is known and reachable. No call waits for the map: it is fetched in the background. */
    owner(id: string): Peer | undefined;
    /** Records an owner, unless a newer one is known. */
    update(shard: unknown, owner: Peer | undefined, epoch: unknown): void;
}
