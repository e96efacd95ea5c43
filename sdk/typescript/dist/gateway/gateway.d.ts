import type { IncomingMessage, ServerResponse } from "node:http";
import { type Client } from "../client/client.ts";
import { type Limits } from "./limits.ts";
import { type Access } from "./rules.ts";
export interface GatewayOptions {
    /** Other sites whose pages may call with the user's cookies, such as "https://app.example.org". */
    origins?: readonly string[];
    limits?: Partial<Limits>;
    /** Gets the errors whose text pages do not see, and rejected origins. By default console.error. */
    onError?: (error: unknown) => void;
}
/** `R` is the server's type of request. */
export interface Gateway<R = IncomingMessage> {
    /** For node:http and Express. It reads the body itself. */
    listener(request: R & IncomingMessage, response: ServerResponse): void;
    /** For servers that take a Request and return a Response. */
    fetch(request: R & Request): Promise<Response>;
    /**
     * Ends the streams and turns new requests away, so that pages go to another gateway and the server can stop. It
     * resolves once the calls in progress have been answered. It does not close the client.
     */
    close(): Promise<void>;
}
type Login = Access | false | "" | null | undefined;
/** `authorize` returns the rules of a request's user, or nothing without a login. Open streams call it every 5 s. */
export declare function createGateway<R = IncomingMessage>(client: Client, authorize: (request: R) => Login | Promise<Login>, { origins, limits, onError }?: GatewayOptions): Gateway<R>;
export {};
