package httpapi

import (
	"bytes"
	"net/url"
	"time"
)

// New connections wait in the kernel's backlog, where no timeout runs. If that wait exceeds the callers' timeouts, the
// node works only for callers that have gone, and each of them comes back on another new connection. So the wait counts
// against a request's timeout, and the accepting goroutine refuses a request that has spent most of it there.

// screen reports whether a connection that was just accepted has been refused and closed.
func (l *cappedListener) screen(c *conn) (refused bool) {
	wait := backlogWait(c.Conn)
	admitted := l.conns.saturation.admit()
	switch {
	case !admitted:
		c.unread, refused = l.turnAway(c.Conn, sendsMessages)
	case wait > burstWait && !l.encrypted:
		c.unread, refused = l.turnAway(c.Conn, func(request []byte) bool { return isStale(request, wait) })
	}
	if refused || !admitted {
		l.conns.warn(warnSaturated)
	}
	c.waited.Store(int64(wait))
	return refused
}

// isStale reports whether a request sends messages, and has waited for more than half of its timeout.
func isStale(request []byte, wait time.Duration) bool {
	if !sendsMessages(request) {
		return false
	}
	target, _, _ := bytes.Cut(request[len("POST "):], []byte(" "))
	_, rawQuery, _ := bytes.Cut(target, []byte("?"))
	query, _ := url.ParseQuery(string(rawQuery)) // the server reports what is invalid
	timeout, err := timeoutOf(query.Get("timeout"))
	return err == nil && query.Get("mode") != "tell" && wait > timeout/2
}
