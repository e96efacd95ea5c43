// The clock of leases, which must count the time during which the machine was suspended.

/** Smaller changes of the wall clock are rounding, or the time between two readings. */
const TOLERANCE_MS = 10;

/**
 * Returns a clock in milliseconds that never goes back. Node.js has no CLOCK_BOOTTIME, and its monotonic clock may
 * stand still during a suspension. The wall clock does not, so each jump of it ahead of the monotonic clock is added.
 * If somebody has set it forward instead, a lease only ends early.
 */
export function createClock(): () => number {
  let lead = Infinity;
  let suspended = 0;
  return () => {
    const monotonic = performance.now();
    const before = lead;
    lead = Date.now() - monotonic;
    if (lead - before > TOLERANCE_MS) suspended += lead - before;
    return monotonic + suspended;
  };
}
