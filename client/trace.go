package client

import (
	"context"
	"regexp"
	"strings"

	"github.com/droverhq/drover/sharding"
)

// trace has the W3C headers of a call. The zero value is no trace.
type trace struct{ parent, state string }

var (
	validParent = regexp.MustCompile(`^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}(-[!-~]{0,200})?$`)
	validState  = regexp.MustCompile(`^[ -~]{0,512}$`)
)

// traceOf leaves out invalid values, which must not fail a call.
func (c *Client) traceOf(ctx context.Context) (t trace) {
	if c.inject != nil {
		headers := map[string]string{}
		c.inject(ctx, headers)
		t = trace{headers["traceparent"], headers["tracestate"]}
	}
	if t.parent == "" {
		t.parent, t.state = sharding.TraceOf(ctx)
	}
	if t.parent == "" || !validParent.MatchString(t.parent) {
		return trace{}
	}
	if !validState.MatchString(t.state) {
		t.state = ""
	}
	return t
}

// sampled reports whether the call needs a request of its own, since a batch has only one trace.
func (t trace) sampled() bool { return t.parent != "" && strings.Contains("13579bdf", t.parent[54:55]) }
