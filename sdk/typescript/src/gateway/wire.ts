// The protocol between a page and its gateway. Each request is a POST of one JSON object to one URL.
//
// A stream's request lists all subscriptions with their cursors, and its response is server-sent events. To change the
// list, the browser opens another stream. So a gateway keeps no session, and any gateway can serve any request
// that has no ticket.

/**
 * What a page began with. Replies and events name it, and later requests repeat it, so that a gateway can refuse them
 * after another tab has changed the login. Older pages send less of it, and older gateways ignore the rest.
 */
export interface Bound {
  /** A hash of the user. A request with the op "login" asks only for this. */
  login?: string | undefined;
  /** A hash of the user and the entity's ID. */
  binding?: string | undefined;
}

export interface Subscription extends Bound {
  /** Chosen by the page, and repeated in the events. */
  id: string;
  op: "watch" | "follow";
  type: string;
  name: string;
  command?: string;
  message?: unknown;
  after?: number | string | undefined;
}

export interface Failure {
  status: number;
  kind: "refused" | "failed" | "rejected" | "replaced" | "overloaded" | "not-done" | "unknown";
  text: string;
  code?: string;
  /** Whether the page may send the same request again. */
  retry?: boolean;
  /**
   * Tells the page to send the ask again at once, with this as its `ticket`. That is "" at first, and older pages
   * have none. Only an ask to a type that may forget its keys needs one.
   */
  ticket?: string;
}

export interface StreamEvent extends Bound {
  id: string;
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
