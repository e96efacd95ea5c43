// Counts what each user takes of one gateway.
import { Rejection } from "./failures.js";
const BURST_MS = 2000;
const SWEEP_MS = 10_000;
export class Limiter {
    limits;
    #users = new Map();
    #sweptAt = 0;
    constructor(limits = {}) {
        const defaults = { bytes: 256 << 10, rate: 50, requests: 64, subscriptions: 200 };
        for (const [name, value] of Object.entries(limits)) {
            if (!(name in defaults && value > 0))
                throw new TypeError(`limits.${name}: want a positive number for ${Object.keys(defaults).join(", ")}`);
        }
        this.limits = { ...defaults, ...limits };
    }
    /** Counts a request until `ended` aborts, or rejects it. */
    admit(user, ended) {
        ended.throwIfAborted();
        const now = performance.now();
        if (now - this.#sweptAt > SWEEP_MS) {
            this.#sweptAt = now;
            for (const [name, usage] of this.#users)
                if (usage.requests === 0 && usage.paidAt < now)
                    this.#users.delete(name);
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
    refund(usage) {
        usage.paidAt -= 1000 / this.limits.rate;
    }
    charge(usage, requests) {
        usage.paidAt = Math.max(usage.paidAt, performance.now()) + (1000 * requests) / this.limits.rate;
    }
}
