import { DroverError } from "../errors.ts";
/** The worker does not hold the key's shard. The caller should look up the owner again. */
export declare class NotHeldError extends DroverError {
    readonly name: string;
}
/** A newer process has taken the worker's name. */
export declare class ReplacedError extends DroverError {
    readonly name: string;
}
