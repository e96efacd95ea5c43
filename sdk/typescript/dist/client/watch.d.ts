import { RefusedError } from "../errors.ts";
import { type Transport } from "./transport.ts";
export interface WatchOptions {
    /** Ends the iteration, without an error. */
    signal?: AbortSignal | undefined;
    /** Gets each refusal of the read, and the watch goes on. Without it, the iteration throws the refusal. */
    onRefused?: (error: RefusedError) => void;
    /** Is called whenever a connection is lost or cannot be made. The next answer shows that it is back. */
    onDisconnect?: (reason: string) => void;
}
/** It gives up if there is no first answer within `timeout`. After that it reconnects for as long as it takes. */
export declare function watch(transport: Transport, path: string, timeout: number, closed: AbortSignal, { signal, onRefused, onDisconnect }: WatchOptions): AsyncGenerator<unknown, void>;
