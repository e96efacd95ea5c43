// The shards of named types, as a client puts and lists them.
export {};
