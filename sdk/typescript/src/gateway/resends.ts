// Recognises the asks that a browser sends again without telling the page, as it may when a reused connection is
// reset before the response begins. All requests of one call carry the same `callId`.

/** A gateway remembers at least this many calls, and at most twice as many. */
export const MIN_REMEMBERED = 50_000;

export class RecentCalls {
  #current = new Set<string>();
  #previous = new Set<string>();

  /** Records a call, and reports whether it was already known. */
  record(id: string): boolean {
    if (this.#current.has(id) || this.#previous.has(id)) return true;
    if (this.#current.size >= MIN_REMEMBERED) [this.#previous, this.#current] = [this.#current, new Set()];
    this.#current.add(id);
    return false;
  }
}
