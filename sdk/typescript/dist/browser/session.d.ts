import type { Bound, Failure } from "../gateway/wire.ts";
export type Post = (body: string, signal: AbortSignal) => Promise<Response>;
export interface Outcome extends Bound {
    value?: unknown;
    failure?: Failure;
}
/** A request or subscription. Only one for an entity has a name. */
export interface Target {
    op: string;
    type?: string;
    name?: string;
}
export declare const LOST: Failure;
export declare class Session {
    #private;
    readonly post: Post;
    /** Set if the URL cannot be used here. Each call and subscription throws it. */
    unusable: Error | undefined;
    /** Whether a gateway has ever answered. */
    reached: boolean;
    /** Whether the gateway has named the login, or is too old to. */
    identified: boolean;
    constructor(post: Post);
    /** Returns what the gateway must still find for a request. */
    bound(target: Target): Bound;
    /** Takes note of a reply or an event. The first login is final. */
    learn(target: Target, { login, binding }: Bound): void;
    /** Reads a response, which may be an intermediary's. That may have passed the request on, whatever it answers. */
    outcomeOf(response: Response): Promise<Outcome>;
}
