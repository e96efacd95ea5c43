// Recognises the asks that a browser sends again without telling the page, as it may when a reused connection is
// reset before the response begins. Both copies have the same random ID in the header Drover-Request.

import { randomUUID } from "node:crypto";

/** A gateway remembers at least this many calls, and at most twice as many. */
export const MIN_REMEMBERED = 50_000;

export class RecentCalls {
  #current = new Set<string>();
  #previous = new Set<string>();

  has(id: string): boolean {
    return this.#current.has(id) || this.#previous.has(id);
  }

  /** Records a call, and reports whether it was already known. */
  record(id: string): boolean {
    if (this.has(id)) return true;
    if (this.#current.size >= MIN_REMEMBERED) [this.#previous, this.#current] = [this.#current, new Set()];
    this.#current.add(id);
    return false;
  }
}

/**
 * Lets an ask run only once where the type may forget its keys. The second copy may reach another gateway, or this one
 * after a restart, so an ask needs a ticket, which only its issuer accepts, and only once.
 */
export class Tickets {
  readonly #issuer = randomUUID();
  readonly #unused = new Set<string>();
  #issued = 0;

  issue(): string {
    this.#unused.delete(`${this.#issuer}:${this.#issued - MIN_REMEMBERED}`);
    const ticket = `${this.#issuer}:${this.#issued++}`;
    this.#unused.add(ticket);
    return ticket;
  }

  isOwn(ticket: string): boolean {
    return ticket.startsWith(this.#issuer);
  }

  /** Reports whether the ticket was unused. */
  use(ticket: string): boolean {
    return this.#unused.delete(ticket);
  }
}
