package client

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"time"

	"github.com/droverhq/drover/sharding"
)

// NamedShard is a shard of a type with worker.named. A put keeps the fields that are empty here.
type NamedShard struct {
	Name    string          `json:"name"`
	Data    json.RawMessage `json:"data,omitempty"`    // a list leaves it empty for null, or if the token may not edit
	Require string          `json:"require,omitempty"` // a selector that its worker must match
	Paused  bool            `json:"paused,omitempty"`  // a put pauses it, so that a new shard does not start

	// Load is what the shard is declared to need, by metric of its type. A put replaces the whole of it.
	Load map[string]float64 `json:"load,omitempty"`

	// With these, a put removes the shard's data, rule or load if the field is empty.
	ClearData    bool `json:"-"`
	ClearRequire bool `json:"-"`
	ClearLoad    bool `json:"-"`
}

// shardPut is a NamedShard as it is sent: an absent field is kept, and null clears it.
type shardPut struct {
	NamedShard
	Require json.RawMessage `json:"require,omitempty"`
	Load    any             `json:"load,omitempty"`
}

func (s NamedShard) put() shardPut {
	put, null := shardPut{NamedShard: s}, json.RawMessage("null")
	if s.ClearData && len(s.Data) == 0 {
		put.Data = null
	}
	if s.Require != "" {
		put.Require, _ = json.Marshal(s.Require) // every string can be encoded
	} else if s.ClearRequire {
		put.Require = null
	}
	if len(s.Load) > 0 {
		put.Load = s.Load
	} else if s.ClearLoad {
		put.Load = null
	}
	return put
}

// ShardStatus is a [NamedShard] with its placement.
type ShardStatus struct {
	NamedShard
	State   string `json:"state"`   // running, starting, moving, stopping, waiting or paused
	Paused  bool   `json:"paused"`  // it may still be stopping
	Owner   string `json:"owner"`   // the name of its worker, if it has one
	Failure string `json:"failure"` // the latest, if it is failing
}

// PutShards creates named shards, or changes the fields that they have. Like the other edits, it changes all or none,
// and returns before the workers have followed. An unknown outcome is not retried, but the caller may repeat any edit.
func (c *Client) PutShards(ctx context.Context, t sharding.TypeName, shards ...NamedShard) error {
	puts := make([]shardPut, len(shards))
	for k, shard := range shards {
		puts[k] = shard.put()
	}
	return editShards(ctx, c, t, "put", puts)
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

// maxEditBody is what a node reads. It hangs up on a larger body, which may hide its refusal.
const maxEditBody = 8 << 20

func editShards[T any](ctx context.Context, c *Client, t sharding.TypeName, verb string, items []T) error {
	body, err := encodeJSON(map[string][]T{verb: items})
	if err != nil || len(items) == 0 {
		return err
	}
	if len(body) > maxEditBody {
		return fmt.Errorf("%w: the edit has %d bytes, and a node takes 1 MiB of names, data and rules: divide it",
			sharding.ErrBadMessage, len(body))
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
	for k := range p.Shards {
		p.Shards[k].NamedShard.Paused = p.Shards[k].Paused
	}
	return &p
}
