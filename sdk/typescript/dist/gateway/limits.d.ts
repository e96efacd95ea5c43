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
export declare class Limiter {
    #private;
    readonly limits: Limits;
    constructor(limits?: Partial<Limits>);
    /** Counts a request until `ended` aborts, or rejects it. */
    admit(user: string, ended: AbortSignal): Usage;
    /** Takes back the charge for one request. */
    refund(usage: Usage): void;
    charge(usage: Usage, requests: number): void;
}
