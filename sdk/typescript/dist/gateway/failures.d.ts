import type { Failure } from "./wire.ts";
/** The gateway's own refusal of a request. Its text is for the page. */
export declare class Rejection extends Error {
    readonly status: number;
    constructor(status: number, text: string);
}
/** A failure that is ready for the page. */
export declare class Failed extends Error {
    readonly failure: Failure;
    constructor(failure: Failure);
}
/** Only refusals and complaints about a message keep their text. Others may name nodes, and go to `log`. */
export declare function failureOf(error: unknown, log: (error: unknown) => void): Failure;
