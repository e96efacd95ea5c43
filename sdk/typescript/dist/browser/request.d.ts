import type { Failure } from "../gateway/wire.ts";
import { type Session, type Target } from "./session.ts";
export interface CallOptions {
    /** In milliseconds, including retries: 1 to 300 000, by default 30 000. */
    timeout?: number | undefined;
    signal?: AbortSignal | undefined;
}
/** crypto.randomUUID would need HTTPS. */
export declare const randomId: () => string;
export declare const backOff: (failures: number, signal: AbortSignal) => Promise<undefined>;
export declare function errorOf({ kind, text, code, status }: Failure, key?: string): Error;
/** Sends a request until it has an outcome. Only an ask has a key. */
export declare function call<Request extends Target>(session: Session, request: Request, options: CallOptions, key?: string): Promise<unknown>;
