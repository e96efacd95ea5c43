// Counts what each user takes of one gateway.

import { Rejection } from "./failures.ts";

export interface Limits {
  /** The size of a request: 256 KiB. */
  bytes: number;
  /** A user's requests per second: 50, in bursts of twice as many. Ten subscriptions count as a request. */
  rate: number;
  /** A user's requests and streams in progress: 64. */
  requests: number;
  /** A user's watches and followers: 200. */
  subscriptions: number;
}

export interface Usage {
  requests: number;
  subscriptions: number;
  /** The time at which the rate has paid for all requests so far. */
  paidAt: number;
}

const BURST_MS = 2000;
const SWEEP_MS = 10_000;

export class Limiter {
  readonly limits: Limits;
  readonly #users = new Map<string, Usage>();
  #sweptAt = 0;

  constructor(limits: Partial<Limits> = {}) {
    const defaults = { bytes: 256 << 10, rate: 50, requests: 64, subscriptions: 200 };
    for (const [name, value] of Object.entries(limits)) {
      if (!(name in defaults && value > 0))
        throw new TypeError(`limits.${name}: want a positive number for ${Object.keys(defaults).join(", ")}`);
    }
    this.limits = { ...defaults, ...limits };
  }

  /** Counts a request until `ended` aborts, or rejects it. */
  admit(user: string, ended: AbortSignal): Usage {
    ended.throwIfAborted();
    const now = performance.now();
    if (now - this.#sweptAt > SWEEP_MS) {
      this.#sweptAt = now;
      for (const [name, usage] of this.#users)
        if (usage.requests === 0 && usage.paidAt < now) this.#users.delete(name);
    }
    const usage = this.#users.get(user) ?? { requests: 0, subscriptions: 0, paidAt: now };
    this.#users.set(user, usage);
    const { rate, requests } = this.limits;
    if (usage.requests >= requests || usage.paidAt - now >= BURST_MS) {
      throw new Rejection(429, `a user may make ${rate} requests per second, and ${requests} at once: send fewer`);
    }
    this.charge(usage, 1);
    usage.requests++;
    ended.addEventListener("abort", () => usage.requests--);
    return usage;
  }

  /** Takes back the charge for one request. */
  refund(usage: Usage): void {
    usage.paidAt -= 1000 / this.limits.rate;
  }

  charge(usage: Usage, requests: number): void {
    usage.paidAt = Math.max(usage.paidAt, performance.now()) + (1000 * requests) / this.limits.rate;
  }
}
