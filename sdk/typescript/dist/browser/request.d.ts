import type { Failure } from "../gateway/wire.ts";
export type Post = (body: string, signal: AbortSignal) => Promise<Response>;
export interface CallOptions {
    /** In milliseconds, including retries: 1 to 300 000, by default 30 000. */
    timeout?: number | undefined;
    signal?: AbortSignal | undefined;
}
export declare const LOST: Failure;
/** crypto.randomUUID would need HTTPS. */
export declare const randomId: () => string;
export declare function backOff(failures: number, signal: AbortSignal): Promise<void>;
export declare function errorOf({ kind, text, code, status }: Failure, key?: string): Error;
/** Reads a response, which may be a proxy's. */
export declare function outcomeOf(response: Response): Promise<{
    value?: unknown;
    failure?: Failure;
}>;
/** Once an attempt of an ask may have arrived, only a reply or a refusal settles its outcome. */
export declare function call(post: Post, request: object, options: CallOptions, key?: string): Promise<unknown>;
