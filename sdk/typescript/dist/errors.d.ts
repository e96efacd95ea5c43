/** A node's error response (RFC 9457). */
export interface Problem {
    type?: string;
    title?: string;
    status: number;
    detail?: string;
    hint?: string;
    code?: string;
    overloaded?: boolean;
}
interface Details {
    problem?: Problem | undefined;
    cause?: unknown;
}
export declare class DroverError extends Error {
    /** The node's response, if there has been one. */
    readonly problem: Problem | undefined;
    constructor(message: string, { problem, cause }?: Details);
}
/** The entity has refused the command. That is final: the same key gets the same refusal. */
export declare class RefusedError extends DroverError {
    readonly name: string;
    readonly code: string;
    constructor(code: string, text: string, details?: Details);
}
/** The entity has answered with an error that has no code, as after an exception. A service has kept nothing. */
export declare class FailedError extends DroverError {
    readonly name: string;
}
/** The command has certainly not been applied. */
export declare class NotDoneError extends DroverError {
    readonly name: string;
}
/** Not done, because the cluster has more work than it can start in time. Send less, or allow more time. */
export declare class OverloadedError extends NotDoneError {
    readonly name: string;
}
/** Not done, and sending it again will not help: the message, the type or the token is wrong. */
export declare class BadRequestError extends NotDoneError {
    readonly name: string;
}
/** The cursor belongs to another history of the log, as after a restore. Read the log again from the start. */
export declare class LogReplacedError extends BadRequestError {
    readonly name: string;
}
/** The command may have been applied. If the type is durable, send it again with `key` to find out. */
export declare class UnknownOutcomeError extends DroverError {
    readonly name: string;
    readonly key: string | undefined;
    constructor(message: string, key: string | undefined, details?: Details);
}
/** Entries of a log were trimmed before the follower got them. */
export declare class TrimmedError extends DroverError {
    readonly name: string;
    /** The oldest position that is kept. */
    readonly first: number;
    constructor(first: number);
}
export {};
