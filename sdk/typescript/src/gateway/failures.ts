// What a page learns of an error.

import {
  BadRequestError,
  DroverError,
  FailedError,
  LogReplacedError,
  NotDoneError,
  OverloadedError,
  RefusedError,
  UnknownOutcomeError,
} from "../errors.ts";
import type { Failure } from "./wire.ts";

/** The gateway's own refusal of a request. Its text is for the page. */
export class Rejection extends Error {
  readonly status: number;

  constructor(status: number, text: string) {
    super(text);
    this.status = status;
  }
}

/** A failure that is ready for the page. */
export class Failed extends Error {
  readonly failure: Failure;

  constructor(failure: Failure) {
    super(failure.text);
    this.failure = failure;
  }
}

/** Only refusals and complaints about a message keep their text. Others may name nodes, and go to `log`. */
export function failureOf(error: unknown, log: (error: unknown) => void): Failure {
  if (error instanceof Failed) return error.failure;
  if (error instanceof Rejection) {
    if (error.status === 503) return { status: 503, kind: "not-done", text: error.message, retry: true };
    const retry = error.status === 429;
    return { status: error.status, kind: retry ? "overloaded" : "rejected", text: error.message, retry };
  }
  if (error instanceof RefusedError && error.code) {
    return { status: 422, kind: "refused", code: error.code, text: error.message };
  }
  if (error instanceof LogReplacedError) {
    return { status: 409, kind: "replaced", text: "the log has been replaced: read it from the start" };
  }
  if (error instanceof DroverError && error.problem?.type === "urn:drover:problem:bad-message") {
    return { status: 400, kind: "rejected", text: error.problem.detail ?? "bad message" };
  }
  log(error);
  if (error instanceof BadRequestError) {
    return { status: 400, kind: "rejected", text: "the cluster has rejected the request: see the gateway's log" };
  }
  if (error instanceof FailedError || error instanceof RefusedError) {
    return { status: 500, kind: "failed", text: "the command has failed: see the gateway's log" };
  }
  if (error instanceof UnknownOutcomeError) {
    return { status: 504, kind: "unknown", text: "the command may have been applied", retry: error.key !== undefined };
  }
  // The client has spent its own retries on a NotDoneError.
  const kind = error instanceof OverloadedError ? "overloaded" : "not-done";
  return {
    status: 503,
    kind,
    text: "the service is unavailable: try again later",
    retry: !(error instanceof NotDoneError),
  };
}
