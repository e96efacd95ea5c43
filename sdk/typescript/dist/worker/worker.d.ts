export interface WorkerOptions {
    /** Nodes, or load balancers in front of them. A worker calls no others, so name several. */
    addresses: string | readonly string[];
    /** A client token whose scope allows work on the type, or a function for it as for a client. */
    token?: string | (() => string) | undefined;
    /** The CA certificates for https addresses, in PEM. By default those of Node.js. */
    ca?: string | Buffer | undefined;
    /** A PEM file to read `ca` from, once. It makes https the default scheme. */
    caFile?: string | undefined;
    /** A type with entity = "worker". */
    type: string;
    /** A newer process with the same name replaces this one. */
    name: string;
    /** Where clients reach this process. Drover only passes it on. */
    address?: string | undefined;
    /** Like `tags` and `capacity`, it describes the worker to strategies and rules. */
    zone?: string | undefined;
    tags?: Readonly<Record<string, string>> | undefined;
    /** 100 by default. */
    capacity?: number | undefined;
    /**
     * Runs for each shard until that must stop, and its return lets the next owner start. Before that, an exception
     * fails the shard, and a return starts it again after a backoff.
     */
    handle?: ((shard: Shard) => unknown) | undefined;
    /**
     * The alternative to `handle`. It gets all shards, in order, whenever they have changed, and calls never overlap.
     * After an exception it is called again without the new shards, which then fail.
     */
    onChange?: ((shards: Shard[]) => unknown) | undefined;
    /**
     * Starts `handle` while the previous owner still works, so that it can load the shard. It must then call `take`
     * before it works on the shard.
     */
    prepare?: boolean | undefined;
    /** Is called every second. The worker is unhealthy while it throws, returns false or takes over five seconds. */
    health?: ((signal: AbortSignal) => unknown) | undefined;
    /** Holds shards after the lease has expired, while no node answers. It gives up exclusivity. */
    keep?: boolean | undefined;
    /** Holds a shard for so many milliseconds after its handoff. It gives up exclusivity. */
    linger?: number | undefined;
    /** How many milliseconds a leaving worker waits for handoffs: 20 000, or 360 000 with `prepare`. */
    leaveTimeout?: number | undefined;
    /** Whether SIGINT and SIGTERM make the worker leave. True by default. A second signal ends the process. */
    signals?: boolean | undefined;
    /** Gets failures, and what the cluster says about the worker. By default console.error. */
    log?: ((line: string) => void) | undefined;
}
/** A shard that a worker has started. */
export interface Shard {
    readonly id: number;
    /** The name of the shard if its type is named, and otherwise its number in decimal. */
    readonly name: string;
    /** The parsed data of a named shard, or null. An integer beyond 2^53 is a bigint. New data starts another Shard. */
    readonly data: unknown;
    /** It is higher for each new owner of the shard. Use it as a fencing token. With `prepare`, 0 until `take`. */
    readonly epoch: number;
    /**
     * Whether the worker may work on the shard now. It stays true during a handoff, so that a handler can save its work.
     * It reads the clock, so it is false as soon as the lease has expired, even right after a pause. With `prepare`,
     * it is false before `take`. Otherwise, once false, it stays false.
     */
    readonly held: boolean;
    /** Aborts when the code that got this object must stop. */
    readonly signal: AbortSignal;
    /**
     * Says that the shard has loaded, and waits until its previous owner has stopped. It is then held. If the move is
     * off, it gives false, and the handler should return. Without `prepare`, it gives true at once.
     */
    take(): Promise<boolean>;
    /** Says that the shard has caught up after `take`, so that it gets requests. The first `wait` implies it. */
    ready(): void;
    /** Sleeps for so many milliseconds, or until `signal` aborts. Reports whether the caller may go on. */
    wait(ms?: number): Promise<boolean>;
    /** Reports whether a key belongs to the shard. A named shard contains only its name. */
    contains(key: string): boolean;
    /**
     * Sets the current value of one of the type's load.metrics, which every later renewal reports. Until then, the
     * shard's load is unknown, so set 0 for an idle one. A worker can report four metrics, with values from 0 to 1e13.
     * Anything else is ignored, and logged once.
     */
    setLoad(metric: string, value: number): void;
}
/** Owns shards of a type with entity = "worker". See docs/workers/libraries.md. */
export declare class Worker {
    #private;
    constructor(options: WorkerOptions);
    /**
     * Works until SIGTERM, SIGINT or `leave`, and then hands off the shards. It outlasts any outage. It throws a
     * BadRequestError if the cluster rejects the worker before its first lease, a ReplacedError, or a DroverError if all
     * nodes belong to another cluster or shards have not stopped in time. A worker runs once.
     */
    run(): Promise<void>;
    /** Makes `run` hand off the shards and return. */
    leave(): void;
    /**
     * Returns the shard of a key, or undefined until the cluster has told the worker the number of shards. For a named
     * type, it returns undefined unless the worker has started the shard of that name.
     */
    shardOf(key: string): number | undefined;
    /**
     * Holds the shard of a key while `request` runs, or throws a NotHeldError. A handoff waits for `request`, and only
     * then stops the handler. The end of the lease does not wait. For a named type, the key is the name.
     */
    acquire<T>(key: string, request: (shard: Shard) => T): Promise<Awaited<T>>;
}
