import { type StreamEvent, type Subscription } from "../gateway/wire.ts";
import { type Session } from "./session.ts";
/** Makes a subscription resume behind an event. */
export declare function advance(subscription: Subscription, event: StreamEvent): void;
export declare class Stream {
    #private;
    constructor(session: Session, deliver: (event: StreamEvent) => void);
    add(subscription: Subscription): void;
    /** Removes the subscriptions whose IDs have a prefix. */
    remove(prefix: string): void;
}
