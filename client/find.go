package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"net/url"
	"strconv"

	"github.com/droverhq/drover/sharding"
)

// Query selects a range of an index. Its values are compared as JSON.
type Query struct {
	// Equal fixes the first fields of the index.
	Equal []any
	// From and Before, unless they are nil, bound the next field. From is inclusive.
	From, Before any
	// Prefix selects the entities whose IDs begin with it. If it has a shard key, only one shard is read.
	Prefix string
	// After is the Next of an earlier page, and Limit the size of a page: up to 1 000, by default 100.
	// Count ignores both.
	After string
	Limit int
	// OnSkipped, if set, makes the query partial. It gets the shards that are unavailable or outdated, whose matches
	// may be missing.
	OnSkipped func([]sharding.ShardID)
	// OnOutdated, if set, is called if a partial result may differ from reads, because upgrades are not stored.
	OnOutdated func()
}

// Match is an entity that a query has found, or an entry of one of its collections.
type Match struct {
	ID     string          `json:"id"`
	Key    string          `json:"key,omitempty"` // of the entry
	Fields json.RawMessage `json:"fields"`        // an object with the index's show, by path
}

// Find yields the matches of a query in the order of the index. It sees every write that was acknowledged before. An
// error is the last element. Without a deadline of ctx, each page has 30 seconds.
func (c *Client) Find(ctx context.Context, t sharding.TypeName, index string, q Query) iter.Seq2[Match, error] {
	return func(yield func(Match, error) bool) {
		for q := q; ; {
			matches, next, err := c.FindPage(ctx, t, index, q)
			if err != nil {
				yield(Match{}, err)
			}
			for _, m := range matches {
				if !yield(m, nil) {
					return
				}
			}
			if next == "" {
				return
			}
			q.After = next
		}
	}
}

// FindPage returns one page of Find, and the Query.After of the next one, which is empty after the last.
func (c *Client) FindPage(
	ctx context.Context, t sharding.TypeName, index string, q Query,
) (matches []Match, next string, _ error) {
	p, err := c.queryIndex(ctx, t, index, "", q)
	if err != nil {
		return nil, "", err
	}
	for _, r := range p.Results {
		id, _ := url.PathUnescape(r.EscapedID)
		matches = append(matches, Match{cmp.Or(id, r.ID), r.Key, r.Fields})
	}
	return matches, p.Next, nil
}

// Count returns the number of matches. Its cost grows with that number.
func (c *Client) Count(ctx context.Context, t sharding.TypeName, index string, q Query) (int, error) {
	q.After, q.Limit = "", 0
	p, err := c.queryIndex(ctx, t, index, "/count", q)
	if err != nil {
		return 0, err
	}
	return *p.Count, nil
}

// indexPage is GET /indexes/{type}/{index}, or its count.
type indexPage struct {
	Results []struct {
		Match
		EscapedID string `json:"escapedId"`
	} `json:"results"`
	Count    *int               `json:"count"`
	Next     string             `json:"next"`
	Skipped  []sharding.ShardID `json:"skipped"`
	Outdated bool               `json:"outdated"`
}

func (c *Client) queryIndex(
	ctx context.Context, t sharding.TypeName, name, suffix string, q Query,
) (*indexPage, error) {
	parameters, err := q.encode()
	if err != nil {
		return nil, err
	}
	path := "/indexes/" + url.PathEscape(string(t)) + "/" + url.PathEscape(name) + suffix
	r := request{target: path + "?" + parameters}
	p, err := getPage(ctx, c, t, parameters, r, func(body []byte) *indexPage {
		var p indexPage
		if json.Unmarshal(body, &p) != nil || suffix == "" && p.Results == nil || suffix != "" && p.Count == nil {
			return nil
		}
		return &p
	})
	if err == nil && len(p.Skipped) > 0 && q.OnSkipped != nil {
		q.OnSkipped(p.Skipped)
	}
	if err == nil && p.Outdated && q.OnOutdated != nil {
		q.OnOutdated()
	}
	return p, err
}

func (q Query) encode() (string, error) {
	v := url.Values{"prefix": {q.Prefix}, "after": {q.After}}
	for name, value := range map[string]any{"equal": q.Equal, "from": q.From, "before": q.Before} {
		text, err := json.Marshal(value)
		if err != nil {
			return "", fmt.Errorf("%s of the query is not JSON: %w", name, err)
		} else if string(text) != "null" {
			v.Set(name, string(text))
		}
	}
	if q.Limit != 0 {
		v.Set("limit", strconv.Itoa(q.Limit))
	}
	if q.OnSkipped != nil {
		v.Set("partial", "1")
	}
	maps.DeleteFunc(v, func(_ string, values []string) bool { return values[0] == "" })
	return v.Encode(), nil
}
