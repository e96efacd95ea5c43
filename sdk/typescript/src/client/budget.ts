// Limits the retries that a client makes after refusals, so that they add little to the load that has caused them.

/** The most retries that can be saved up. */
const RESERVE = 10;
/** One retry is added in this time, so that a client without successes can still retry. */
const REFILL_MS = 1000;
const SUCCESSES_PER_RETRY = 10;
/** After this time without a refusal, each success earns two retries, so that the waiting calls soon go on. */
const RECOVERY_MS = 1000;

export class RetryBudget {
  #tokens = RESERVE;
  #successes = 0;
  #refusedAt = Number.NEGATIVE_INFINITY;
  #refill: NodeJS.Timeout | undefined;
  /** The oldest first. It is empty while there are tokens. */
  readonly #waiting = new Set<() => void>();

  recordSuccess(): void {
    if (this.#tokens === RESERVE) return;
    if (!this.refusedLately()) {
      this.#deposit();
      this.#deposit();
    } else if (++this.#successes % SUCCESSES_PER_RETRY === 0) this.#deposit();
  }

  recordRefusal(): void {
    this.#refusedAt = performance.now();
  }

  refusedLately(): boolean {
    return performance.now() - this.#refusedAt < RECOVERY_MS;
  }

  /** Reports whether the caller may retry. Without a token, it waits for one until `wait` resolves. */
  async acquire(wait: (granted: Promise<void>) => Promise<void>): Promise<boolean> {
    this.#refill ??= setInterval(() => this.#deposit(), REFILL_MS).unref();
    if (this.#tokens > 0) {
      this.#tokens--;
      return true;
    }
    let grant = () => {};
    const granted = new Promise<void>((resolve) => {
      grant = resolve;
    });
    this.#waiting.add(grant);
    await wait(granted);
    return !this.#waiting.delete(grant);
  }

  #deposit(): void {
    const [grant] = this.#waiting;
    if (grant) {
      this.#waiting.delete(grant);
      grant();
    } else if (this.#tokens < RESERVE && ++this.#tokens === RESERVE) {
      clearInterval(this.#refill);
      this.#refill = undefined;
    }
  }
}
