export declare function xxh64(input: Buffer): bigint;
/** Hashes the shard key: the ID up to the first separator, or all of it. */
export declare function shardOf(id: string, shards: number, separator?: string): number;
