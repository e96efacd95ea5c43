// The protocol between a page and its gateway. Each request is a POST of one JSON object to one URL.
//
// A stream's request lists all subscriptions with their cursors, and its response is server-sent events. To change the
// list, the browser opens another stream. So a gateway keeps no session, and any gateway can serve any request.

export interface Subscription {
  /** Chosen by the page, and repeated in the events. */
  id: string;
  op: "watch" | "follow";
  type: string;
  name: string;
  command?: string;
  message?: unknown;
  after?: number | string | undefined;
  /** A hash of the user and the entity that it began with. It cannot resume with others. */
  binding?: string | undefined;
}

export interface Failure {
  status: number;
  kind: "refused" | "failed" | "rejected" | "replaced" | "overloaded" | "not-done" | "unknown";
  text: string;
  code?: string;
  /** Whether the page may send the same request again. */
  retry?: boolean;
}

export interface StreamEvent {
  id: string;
  binding?: string;
  /** The cursor that resumes behind this event. */
  after?: string;
  /** An answer or an entry, as JSON. */
  value?: string;
  refused?: Failure;
  trimmed?: number;
  edited?: number;
  disconnected?: string;
  /** Ends the subscription. */
  failure?: Failure;
}

/** How often a gateway checks the login of a stream, and sends a comment. */
export const HEARTBEAT_MS = 5000;
