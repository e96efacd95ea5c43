// The shards of named types, as a client puts and lists them.

/** A shard of a type with `worker.named`. */
export interface NamedShard {
  name: string;
  /** A list omits it if it is null, or if the token may not edit. */
  data?: unknown;
  /** A selector that its worker must match. */
  require?: string;
}

/** A named shard with its placement. */
export interface ShardStatus extends NamedShard {
  state: "running" | "starting" | "moving" | "stopping" | "waiting" | "paused";
  /** It may still be stopping. */
  paused: boolean;
  /** The name of its worker. */
  owner?: string;
  /** The latest failure, if it is failing. */
  failure?: string;
}
