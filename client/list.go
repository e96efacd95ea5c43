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
	return paginate(prefix, func(query url.Values) ([]string, string, error) {
		r := request{target: typePath(t) + "?" + query.Encode()}
		p, err := getPage(ctx, c, t, query.Get("after"), r, parsePage)
		if err != nil {
			return nil, "", err
		}
		return p.IDs, p.Next, nil
	})
}

// paginate yields the elements of all pages of a listing, or ends with an error.
func paginate[E any](prefix string, get func(url.Values) (page []E, next string, err error)) iter.Seq2[E, error] {
	return func(yield func(E, error) bool) {
		for query := (url.Values{"prefix": {prefix}}); ; {
			page, next, err := get(query)
			if err != nil {
				yield(*new(E), err)
				return
			}
			for _, e := range page {
				if !yield(e, nil) {
					return
				}
			}
			if next == "" {
				return
			}
			query.Set("after", next)
		}
	}
}

// page is GET /entities/{type}.
type page struct {
	IDs        []string `json:"ids"`
	EscapedIDs []string `json:"escapedIds"` // those that are not UTF-8
	Next       string   `json:"next"`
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
