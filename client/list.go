package client

import (
	"context"
	"encoding/json"
	"iter"
	"net/http"
	"net/url"
	"time"

	"github.com/droverhq/drover/sharding"
)

// List yields the IDs of a type's durable entities that have a state and begin with prefix, in no particular order. An
// entity that exists throughout comes exactly once. An error is the last element. Without a deadline of ctx, each page
// of 1 000 IDs has 30 seconds.
func (c *Client) List(ctx context.Context, t sharding.TypeName, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for query := (url.Values{"prefix": {prefix}}); ; {
			p, err := c.page(ctx, t, query)
			if err != nil {
				yield("", err)
				return
			}
			for _, id := range p.IDs {
				if !yield(id, nil) {
					return
				}
			}
			if p.Next == "" {
				return
			}
			query.Set("after", p.Next)
		}
	}
}

// page is GET /entities/{type}.
type page struct {
	IDs        []string `json:"ids"`
	EscapedIDs []string `json:"escapedIds"` // those that are not UTF-8
	Next       string   `json:"next"`
}

func (c *Client) page(ctx context.Context, typ sharding.TypeName, query url.Values) (*page, error) {
	return getPage(ctx, c, typ, query.Get("after"), request{target: typePath(typ) + "?" + query.Encode()}, parsePage)
}

// getPage reads from any node, with retries. spread selects the first one. parse returns nil for a foreign body.
func getPage[P any](
	ctx context.Context, c *Client, typ sharding.TypeName, spread string, r request, parse func([]byte) *P,
) (*P, error) {
	deadline := deadlineOf(ctx)
	t, err := c.tableOf(ctx, typ, deadline)
	if err != nil {
		return nil, err
	}
	for p := (pacer{budget: t.budget, started: time.Now()}); ; {
		n := t.anyNode(spread, p.retries)
		if f := p.await(ctx, n, deadline); f != nil {
			return nil, c.readError(ctx, f)
		}
		body, f := n.get(ctx, r, deadline)
		if f == nil {
			if page := parse(body); page != nil {
				t.budget.recordSuccess()
				return page, nil
			}
			f = n.foreignFailure(http.StatusOK)
		}
		if f.isFinal() || !p.retry(ctx, n, f, false, deadline) {
			return nil, c.readError(ctx, f)
		}
	}
}

// parsePage returns a page with all of its IDs in IDs, or nil if body is none.
func parsePage(body []byte) *page {
	var p page
	if json.Unmarshal(body, &p) != nil || p.IDs == nil {
		return nil
	}
	for _, escaped := range p.EscapedIDs {
		id, err := url.PathUnescape(escaped)
		if err != nil {
			return nil
		}
		p.IDs = append(p.IDs, id)
	}
	return &p
}
