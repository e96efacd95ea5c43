// The errors that only workers have.

import { DroverError } from "../errors.ts";

/** The worker does not hold the key's shard. The caller should look up the owner again. */
export class NotHeldError extends DroverError {
  override readonly name: string = "NotHeldError";
}

/** A newer process has taken the worker's name. */
export class ReplacedError extends DroverError {
  override readonly name: string = "ReplacedError";
}
