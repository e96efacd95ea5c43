// How a call can end without a reply.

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

export class DroverError extends Error {
  /** The node's response, if there has been one. */
  readonly problem: Problem | undefined;

  constructor(message: string, { problem, cause }: Details = {}) {
    super(message, cause === undefined ? undefined : { cause });
    this.problem = problem;
  }
}

/** The entity has refused the command. That is final: the same key gets the same refusal. */
export class RefusedError extends DroverError {
  override readonly name: string = "RefusedError";
  readonly code: string;

  constructor(code: string, text: string, details?: Details) {
    super(text, details);
    this.code = code;
  }
}

/** The entity has answered with an error that has no code, as after an exception. A service has kept nothing. */
export class FailedError extends DroverError {
  override readonly name: string = "FailedError";
}

/** The command has certainly not been applied. */
export class NotDoneError extends DroverError {
  override readonly name: string = "NotDoneError";
}

/** Not done, because the cluster has more work than it can start in time. Send less, or allow more time. */
export class OverloadedError extends NotDoneError {
  override readonly name: string = "OverloadedError";
}

/** Not done, and sending it again will not help: the message, the type or the token is wrong. */
export class BadRequestError extends NotDoneError {
  override readonly name: string = "BadRequestError";
}

/** The cursor belongs to another history of the log, as after a restore. Read the log again from the start. */
export class LogReplacedError extends BadRequestError {
  override readonly name: string = "LogReplacedError";
}

/** The command may have been applied. If the type is durable, send it again with `key` to find out. */
export class UnknownOutcomeError extends DroverError {
  override readonly name: string = "UnknownOutcomeError";
  readonly key: string | undefined;

  constructor(message: string, key: string | undefined, details?: Details) {
    super(message, details);
    this.key = key;
  }
}

/** Entries of a log were trimmed before the follower got them. */
export class TrimmedError extends DroverError {
  override readonly name: string = "TrimmedError";
  /** The oldest position that is kept. */
  readonly first: number;

  constructor(first: number) {
    super(`the entries before position ${first} have been trimmed: follow the log after ${first - 1}`);
    this.first = first;
  }
}
