// AssemblyScript cannot catch an exception, so a turn that needs entries leaves its handler with a trap. The node then
// calls drover_resume, which continues the call from what it has kept on the heap.

import { Writer } from "./writer";

export abstract class Resumable {
  /** Runs the rest of the call, and returns its answer. */
  abstract resume(): Writer;
}

let pending: Resumable | null = null;

/** Sets the call that a trap only interrupts. With null, a trap is a failure. */
export function setResumable(call: Resumable | null): void {
  pending = call;
}

export function resumable(): Resumable | null {
  return pending;
}
