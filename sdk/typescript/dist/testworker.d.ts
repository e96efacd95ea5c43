import { type Shard, Worker, type WorkerOptions } from "./worker/worker.ts";
export interface WorkerKitOptions extends Pick<WorkerOptions, "prepare" | "keep" | "linger" | "log"> {
    handle: (shard: Shard) => unknown;
    /** The number of the type's shards, unless it is `named`. */
    shards?: number | undefined;
    named?: boolean | undefined;
    /** How many milliseconds each wait for the handler may take: 10 000. */
    timeout?: number | undefined;
}
/** How a handler has ended. */
export interface HandlerResult {
    reason: "handoff" | "expired" | "aborted" | "failed" | "returned";
    /** What it has thrown. It is absent for an AbortError after the handler was told to stop. */
    error?: unknown;
}
/** One call of the handler. The kit never restarts it: grant the shard again for another. */
export interface HandlerRun {
    /** The shard that the handler has got. */
    readonly shard: Shard;
    /** Waits until the handler of a preparation has called `take`. */
    waitPrepared(): Promise<void>;
    /** Completes the move that `prepare` has begun, whether or not the handler has loaded the shard. */
    grant(): Promise<void>;
    /** Waits until the shard takes requests. Without `prepare`, it does so at once. */
    waitReady(): Promise<void>;
    /** Waits until the worker reports a value for the shard, which it does only while that is ready. */
    waitLoad(metric: string, value: number): Promise<void>;
    /** Lets time pass for the handler's calls of `shard.wait`, and waits until it is in one again, or has ended. */
    advance(ms: number): Promise<void>;
    /** Tells the handler to stop while the shard is still held, and waits for its end. */
    handOff(): Promise<HandlerResult>;
    /** Calls off the move that `prepare` has begun, and waits for the handler's end. */
    abort(): Promise<HandlerResult>;
    /** Waits until the handler has ended, and the worker has released the shard. */
    wait(): Promise<HandlerResult>;
}
/**
 * One worker and the cluster that it calls. A wait throws if the handler ends first, or after `timeout`. See
 * docs/workers/testing.md.
 */
export declare class WorkerKit {
    #private;
    /** For testing requests, with `acquire`. Do not run it. */
    readonly worker: Worker;
    timeout: number;
    constructor(options: WorkerKitOptions);
    /** Gives the worker a number, or a name with its data, and waits until the handler is called. */
    grant(shard: number | string, data?: unknown): Promise<HandlerRun>;
    /** Begins to move a shard to the worker, and waits until the handler is called. Then grant or abort the run. */
    prepare(shard: number | string, data?: unknown): Promise<HandlerRun>;
    /** Lets the worker's lease expire, which loses all its shards, and waits until their handlers have returned. */
    expire(): Promise<void>;
    /** Stops the handlers that are left, and waits for them. Throws for their errors that no result has shown. */
    close(): Promise<void>;
}
