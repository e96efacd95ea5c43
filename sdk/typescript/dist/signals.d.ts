export declare const SIGNALS: readonly ["SIGINT", "SIGTERM"];
/** The running workers that leave on a signal. A server must not end the process during their handoffs. */
export declare const signalledWorkers: Set<object>;
