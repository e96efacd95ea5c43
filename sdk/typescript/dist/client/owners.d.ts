import { type CallOptions } from "./call.ts";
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
/** The map of one type. */
export declare class Owners {
    #private;
    constructor(type: string, get: () => Promise<unknown>, closed: AbortSignal);
    owner(key: string, timeout: number, { refresh, signal }: OwnerOptions): Promise<Owner>;
}
