import { type Service } from "./definition.ts";
import { type ErrorHandler } from "./run.ts";
/** One service, for entities of any type; or several, each for the type that has its name. */
export type Services = Service | readonly Service[];
export interface HandlerOptions {
    /** A call must be signed with one of them. By default they are the lines of the file DROVER_SECRET_FILE. */
    secrets?: readonly string[];
    /** Gets each exception of a handler. By default it goes to stderr with its stack. */
    onError?: ErrorHandler;
}
/** The body is JSON if the status is 200, and otherwise plain text. */
export interface EndpointResponse {
    status: number;
    body: string;
    /** Of the code that has run turns. */
    release?: string;
    /** Why no handler has run. */
    reason?: "stopping" | "unknown-effect";
}
/** Registers a listener for the end of the request's connection. */
type OnGone = (listener: () => void) => void;
export declare const NOT_POST: {
    status: number;
    body: string;
};
export declare const TOO_LARGE: {
    status: number;
    body: string;
};
export declare function headersOf({ status, release, reason }: EndpointResponse): Record<string, string>;
export declare class Endpoint {
    #private;
    constructor(services: Services, { secrets, onError }: HandlerOptions);
    get checksSignatures(): boolean;
    /** Refuses further effects, and resolves once none is running and those that waited for them have been refused. */
    stopEffects(): Promise<void>;
    /** Only an effect is answered with a promise, which never rejects. */
    answer(body: Uint8Array, onGone: OnGone, signature?: string, origin?: string): EndpointResponse | Promise<EndpointResponse>;
}
export declare function indexByName<S extends Service>(services: readonly S[]): Map<string, S>;
export {};
