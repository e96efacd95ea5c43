// The log of an entity in the test kit.

import { RefusedError } from "./errors.ts";
import { parse, stringify } from "./json.ts";
import type { LogEntry } from "./service/definition.ts";
import { MAX_APPENDS, MAX_EFFECT_LOG, MAX_ENTRY, type Outcome } from "./service/protocol.ts";

const size = (value: unknown) => Buffer.byteLength(stringify(value));

export class TestLog {
  next = 1;
  #entries: LogEntry[] = [];

  /** Throws as a node refuses, before anything is changed. */
  apply({ append = [], trim = 0, delete: deleted }: Outcome): void {
    if (append.length > MAX_APPENDS || append.some((value) => size(value) > MAX_ENTRY)) {
      throw new RefusedError("too-large", `a turn can append ${MAX_APPENDS} entries of up to 1 MiB each`);
    }
    for (const value of append) this.#entries.push({ position: this.next++, value });
    if (deleted || trim > 0) this.#entries = this.#entries.filter(({ position }) => !deleted && position > trim);
  }

  /** Returns copies of the entries between two positions. */
  between(after: number, before: number): LogEntry[] {
    const entries = this.#entries.filter(({ position }) => position > after && position < before);
    return parse(stringify(entries)) as LogEntry[];
  }
}

export function fitsAnEffect(entries: LogEntry[]): boolean {
  return entries.reduce((sum, { value }) => sum + size(value) + 40, 0) <= MAX_EFFECT_LOG;
}
