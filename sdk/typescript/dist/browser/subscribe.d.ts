import { RefusedError } from "../errors.ts";
import type { Subscription } from "../gateway/wire.ts";
import type { Session } from "./session.ts";
import type { Tabs } from "./tabs.ts";
interface StreamOptions {
    /** Ends the iteration, without an error. */
    signal?: AbortSignal | undefined;
    /** Is called whenever a connection is lost or cannot be made. A watch then yields its answer again. */
    onDisconnect?: (reason: string) => void;
}
export interface WatchOptions extends StreamOptions {
    /** Gets each refusal of the read, and the watch goes on. Without it, the iteration throws the refusal. */
    onRefused?: (error: RefusedError) => void;
}
export interface FollowOptions extends StreamOptions {
    /** Begins after this position or cursor, or after the present "end". By default, with the oldest entry. */
    after?: number | string | undefined;
    /** Is told that the entries before `first` are gone, and the iteration goes on. Without it, that throws. */
    onTrimmed?: (first: number) => void;
    /** Is told when an operator changes the entity. At the start, of the latest such time. */
    onEdited?: (at: number) => void;
}
export declare function subscribe(session: Session, tabs: Tabs, subscription: Subscription, options: WatchOptions & FollowOptions): AsyncGenerator<unknown, void>;
export {};
