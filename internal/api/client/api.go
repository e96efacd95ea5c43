package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
)

// Swap replaces a type's strategy; source is for people.
func (c *Client) Swap(ctx context.Context, typ, source string, shadow bool, b spec.SwapBody) (spec.SwapView,
	error) {
	r := request{method: http.MethodPut, path: "/cluster/strategies/" + spec.Segment(typ), query: url.Values{},
		contentType: "application/json", timeout: spec.SwapTimeout + replyGrace}
	if source != "" {
		r.query.Set("source", source)
	}
	if shadow {
		r.query.Set("shadow", "1")
	}
	if b.Force {
		r.query.Set("force", "1")
	}
	if b.Module != nil && b.Config == nil && b.Limits == nil && b.Signature == "" {
		r.body, r.contentType = b.Module, "application/wasm"
	} else {
		var err error
		if r.body, err = json.Marshal(b); err != nil {
			return spec.SwapView{}, err
		}
	}
	return fetch[spec.SwapView](ctx, c, r)
}

// Ask sends a message to an entity and gives its answer. Key may be empty.
func (c *Client) Ask(ctx context.Context, typ, id string, message []byte, key string,
	timeout time.Duration) (json.RawMessage, error) {
	// The node answers with a problem when its time is up; only a node that does not is given up here.
	r := c.message(typ, id, message, key)
	r.query, r.timeout = url.Values{"timeout": {timeout.String()}}, timeout+replyGrace
	return fetch[json.RawMessage](ctx, c, r)
}

// Tell sends a message to an entity.
func (c *Client) Tell(ctx context.Context, typ, id string, message []byte, key string) error {
	r := c.message(typ, id, message, key)
	r.query = url.Values{"mode": {"tell"}}
	_, err := c.do(ctx, r)
	return err
}

// Start starts an entity without a message, and returns once it runs.
func (c *Client) Start(ctx context.Context, typ, id string, timeout time.Duration) error {
	r := c.message(typ, id, nil, "")
	r.query, r.timeout = url.Values{"mode": {"start"}, "timeout": {timeout.String()}}, timeout+replyGrace
	_, err := c.do(ctx, r)
	return err
}

// AskRouter sends a message through a router and gives the routee's answer; of
// a router that broadcasts, a spec.AnswersView.
func (c *Client) AskRouter(ctx context.Context, name string, message []byte, timeout time.Duration) (json.RawMessage,
	error) {
	r := request{method: http.MethodPost, path: "/routers/" + spec.Segment(name), body: message,
		contentType: "application/json"}
	r.query, r.timeout = url.Values{"timeout": {timeout.String()}}, timeout+replyGrace // as for Ask
	return fetch[json.RawMessage](ctx, c, r)
}

// TellRouter sends a message through a router.
func (c *Client) TellRouter(ctx context.Context, name string, message []byte) error {
	_, err := c.do(ctx, request{method: http.MethodPost, path: "/routers/" + spec.Segment(name),
		query: url.Values{"mode": {"tell"}}, body: message, contentType: "application/json"})
	return err
}

func (c *Client) message(typ, id string, message []byte, key string) request {
	r := request{method: http.MethodPost, path: "/entities/" + spec.Segment(typ) + "/" + spec.Segment(id),
		body: message, contentType: "application/json"}
	if key != "" {
		r.header = http.Header{"Idempotency-Key": {key}}
	}
	return r
}
