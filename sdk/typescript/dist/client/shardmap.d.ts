import { type Peer, type Transport } from "./transport.ts";
/** After this time the epochs are forgotten, because a rebuilt cluster starts them again. */
export declare const EPOCHS_MS = 600000;
export declare class ShardMap {
    #private;
    /** Whether the type's entities keep their keys when they move or restart. Undefined until a node has said. */
    durable: boolean | undefined;
    constructor(transport: Transport, type: string, direct?: boolean);
    /** Returns the owner if it is known and reachable. No call waits for the map: it is fetched in the background. */
    owner(id: string): Peer | undefined;
    /** Fetches the map until it is known whether the type is durable, for a client that needs no owners. */
    load(): void;
    /** Records an owner, unless a newer one is known. */
    update(shard: unknown, owner: Peer | undefined, epoch: unknown): void;
    /** Asks one address after the other for the map, unless that is under way. It never rejects. */
    refresh(): Promise<void>;
}
