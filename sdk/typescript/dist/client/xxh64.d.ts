export declare function xxh64(input: Buffer): bigint;
export declare function shardOf(id: string, shards: number): number;
