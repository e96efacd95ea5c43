/**
 * Returns a clock in milliseconds that never goes back. Node.js has no CLOCK_BOOTTIME, and its monotonic clock may
 * stand still during a suspension. The wall clock does not, so each jump of it ahead of the monotonic clock is added.
 * If somebody has set it forward instead, a lease only ends early.
 */
export declare function createClock(): () => number;
