import type { Client } from "../client/client.ts";
import type { Usage } from "./limits.ts";
import { type Access, type Input } from "./rules.ts";
interface Context {
    client: Client;
    access: Access;
    /** Asks the application again. */
    authorize: () => Promise<Access>;
    usage: Usage;
    maxSubscriptions: number;
    log: (error: unknown) => void;
    /** Ends the stream. */
    end: AbortController;
}
export declare function openStream(subscriptions: Input[], context: Context): ReadableStream<Uint8Array>;
export {};
