import { type RequestListener } from "node:http";
import { type HandlerOptions, type Services } from "./endpoint.ts";
export interface ServeOptions extends HandlerOptions {
    /** By default $HOST, or 127.0.0.1. */
    host?: string;
    /** By default $PORT, or 9000. 0 picks a free port. */
    port?: number;
    /** Whether to leave out the line "listening on URL". */
    quiet?: boolean;
    /** Whether SIGINT and SIGTERM close the server and then end the process, unless a worker runs. True by default. */
    signals?: boolean;
}
export interface ServiceServer {
    readonly url: string;
    /** Serves only turns until the running effects finish, then stops. After `graceMs` (60 s) it breaks calls off. */
    close(graceMs?: number): Promise<void>;
}
/** Listens for the calls of nodes. */
export declare function serve(services: Services, options?: ServeOptions): Promise<ServiceServer>;
/** Returns a listener for your own node:http or node:https server. It reads the body itself. */
export declare function createListener(services: Services, options?: HandlerOptions): RequestListener;
/** Returns a function from Request to Response, for frameworks and runtimes that use the Fetch API. */
export declare function createHandler(services: Services, options?: HandlerOptions): (request: Request) => Promise<Response>;
