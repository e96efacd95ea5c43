// The protocol between a page and its gateway. Each request is a POST of one JSON object to one URL.
//
// A stream's request lists all subscriptions with their cursors, and its response is server-sent events. To change the
// list, the browser opens another stream. So a gateway keeps no session, and any gateway can serve any request
// that has no ticket.
/** How often a gateway checks the login of a stream, and sends a comment. */
export const HEARTBEAT_MS = 5000;
