// How a call can end without a reply.
export class DroverError extends Error {
    /** The node's response, if there has been one. */
    problem;
    constructor(message, { problem, cause } = {}) {
        super(message, cause === undefined ? undefined : { cause });
        this.problem = problem;
    }
}
/** The entity has refused the command. That is final: the same key gets the same refusal. */
export class RefusedError extends DroverError {
    name = "RefusedError";
    code;
    constructor(code, text, details) {
        super(text, details);
        this.code = code;
    }
}
/** The entity has answered with an error that has no code, as after an exception. A service has kept nothing. */
export class FailedError extends DroverError {
    name = "FailedError";
}
/** The command has certainly not been applied. */
export class NotDoneError extends DroverError {
    name = "NotDoneError";
}
/** Not done, because the cluster has more work than it can start in time. Send less, or allow more time. */
export class OverloadedError extends NotDoneError {
    name = "OverloadedError";
}
/** Not done, and sending it again will not help: the message, the type or the token is wrong. */
export class BadRequestError extends NotDoneError {
    name = "BadRequestError";
}
/** The cursor belongs to another history of the log, as after a restore. Read the log again from the start. */
export class LogReplacedError extends BadRequestError {
    name = "LogReplacedError";
}
/** The command may have been applied. If the type is durable, send it again with `key` to find out. */
export class UnknownOutcomeError extends DroverError {
    name = "UnknownOutcomeError";
    key;
    constructor(message, key, details) {
        super(message, details);
        this.key = key;
    }
}
/** Entries of a log were trimmed before the follower got them. */
export class TrimmedError extends DroverError {
    name = "TrimmedError";
    /** The oldest position that is kept. */
    first;
    constructor(first) {
        super(`the entries before position ${first} have been trimmed: follow the log after ${first - 1}`);
        this.first = first;
    }
}
