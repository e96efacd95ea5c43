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

// NamedShard is a shard of a type with worker.named.
type NamedShard struct {
	Name    string          `json:"name"`
	Data    json.RawMessage `json:"data,omitempty"`    // empty for null, or if the token may not edit
	Require string          `json:"require,omitempty"` // a selector that its worker must match
}

// ShardStatus is a [NamedShard] with its placement.
type ShardStatus struct {
	NamedShard
	State   string `json:"state"`   // running, starting, moving, stopping, waiting or paused
	Paused  bool   `json:"paused"`  // it may still be stopping
	Owner   string `json:"owner"`   // the name of its worker, if it has one
	Failure string `json:"failure"` // the latest, if it is failing
}

// PutShards creates named shards, or replaces their data and rules. Like the other edits, it changes all or none, and
// returns before the workers have followed. An unknown outcome is not retried, but the caller may repeat any edit.
func (c *Client) PutShards(ctx context.Context, t sharding.TypeName, shards ...NamedShard) error {
	return editShards(ctx, c, t, "put", shards)
}

// DeleteShards stops named shards, and removes them. It ignores unknown names.
func (c *Client) DeleteShards(ctx context.Context, t sharding.TypeName, names ...string) error {
	return editShards(ctx, c, t, "delete", names)
}

// PauseShards stops named shards until [Client.ResumeShards].
func (c *Client) PauseShards(ctx context.Context, t sharding.TypeName, names ...string) error {
	return editShards(ctx, c, t, "pause", names)
}

// ResumeShards lets paused shards start again.
func (c *Client) ResumeShards(ctx context.Context, t sharding.TypeName, names ...string) error {
	return editShards(ctx, c, t, "resume", names)
}

func editShards[T any](ctx context.Context, c *Client, t sharding.TypeName, verb string, items []T) error {
	body, err := encodeJSON(map[string][]T{verb: items})
	if err != nil || len(items) == 0 {
		return err
	}
	path := "/shards/" + segment(string(t))
	r := request{method: http.MethodPatch, body: body}
	_, err = c.sendOnce(ctx, c.routerTable(path), modeAsk, r, func(time.Time) string { return path })
	return err
}

type shardPage struct {
	Shards []ShardStatus `json:"shards"`
	Next   string        `json:"next"`
}

// ListShards yields the named shards that begin with prefix, sorted by name. An error is the last element. Without a
// deadline of ctx, each page has 30 seconds.
func (c *Client) ListShards(ctx context.Context, t sharding.TypeName, prefix string) iter.Seq2[ShardStatus, error] {
	return paginate(prefix, func(query url.Values) ([]ShardStatus, string, error) {
		r := request{target: "/shards/" + segment(string(t)) + "?" + query.Encode()}
		p, err := getPage(ctx, c, t, query.Get("after"), r, parseShardPage)
		if err != nil {
			return nil, "", err
		}
		return p.Shards, p.Next, nil
	})
}

func parseShardPage(body []byte) *shardPage {
	var p shardPage
	if json.Unmarshal(body, &p) != nil || p.Shards == nil {
		return nil
	}
	return &p
}
