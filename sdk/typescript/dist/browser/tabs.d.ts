import type { StreamEvent, Subscription } from "../gateway/wire.ts";
import type { Session } from "./session.ts";
interface Subscriber {
    subscription: Subscription;
    deliver: (event: StreamEvent) => void;
}
export declare class Tabs {
    #private;
    constructor(name: string, session: Session);
    /** Delivers events, and advances `subscription`, until the returned function is called. */
    subscribe(subscription: Subscription, deliver: Subscriber["deliver"]): () => void;
}
export {};
