// What servers and workers in one process share about its shutdown.

export const SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** The running workers that leave on a signal. A server must not end the process during their handoffs. */
export const signalledWorkers = new Set<object>();
