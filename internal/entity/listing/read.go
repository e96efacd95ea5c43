package listing

import (
	"context"
	"errors"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/entity/durablehost"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// readTime is the time after which a node begins no further shard of a request.
const readTime = time.Second

// rowBytes bounds the rows in a reply.
const rowBytes = 2 << 20

// request asks a node for the entities of some shards.
type request struct {
	Type   sharding.TypeName  `cbor:"0,keyasint"`
	Shards []sharding.ShardID `cbor:"1,keyasint"` // ascending; without gaps if Shared
	Shared bool               `cbor:"2,keyasint,omitempty"`
	After  Cursor             `cbor:"3,keyasint"`
	Prefix binary             `cbor:"4,keyasint"`
	Limit  int                `cbor:"5,keyasint"` // of the entities, including deleted ones that the store lists

	Stateless bool `cbor:"6,keyasint,omitempty"` // see Query
	Versions  bool `cbor:"7,keyasint,omitempty"`
	Rows      bool `cbor:"8,keyasint,omitempty"`
}

// part is a node's reply.
type part struct {
	Found  []Cursor  `cbor:"0,keyasint,omitempty"`
	Stop   *Cursor   `cbor:"1,keyasint,omitempty"` // how far it has come; nil: through all shards of the request
	Failed []failure `cbor:"2,keyasint,omitempty"`
	// Versions has one element for each of Found, if the request asks for them.
	Versions []int `cbor:"3,keyasint,omitempty"`
	// Rows has one element for each of the first of Found, if the request asks for them.
	Rows [][]byte `cbor:"4,keyasint,omitempty"`
}

// read serves a request from this node's stores.
func read(ctx context.Context, plane Plane, r request) (out part, err error) {
	began, left, size := time.Now(), min(max(r.Limit, 1), MaxLimit+1), 0
	for i, shard := range r.Shards {
		if i > 0 && time.Since(began) > readTime {
			out.Stop = &Cursor{Shard: shard}
			break
		}
		q := journal.Listing{
			Type: r.Type, First: shard, Last: r.Shards[len(r.Shards)-1], Prefix: string(r.Prefix), Limit: left,
		}
		if !r.Stateless {
			q.Omit = durablehost.OmitDeleted
		}
		if r.Versions {
			q.Fetch = []byte(keeper.StateKey)
		}
		if shard == r.After.Shard {
			q.After = string(r.After.ID)
		}
		stored, err := plane.List(ctx, q, r.Shared)
		switch {
		case errors.Is(err, entity.ErrNotDurable):
			return out, dataplane.NotDurable(r.Type)
		case err != nil && r.Shared:
			return out, &problem.Error{Kind: problem.Unavailable, Detail: err.Error()}
		case err != nil:
			out.Failed = append(out.Failed, failure{shard, err.Error()})
			continue
		}
		for _, e := range stored {
			at := Cursor{Shard: e.Shard, ID: binary(e.ID)}
			if e.HasState || r.Stateless {
				out.Found = append(out.Found, at)
				if r.Versions {
					out.Versions = append(out.Versions, e.Version)
				}
				size += len(e.Row)
				if r.Rows && size <= rowBytes {
					out.Rows = append(out.Rows, e.Row)
				}
			}
			if left--; left == 0 {
				out.Stop = &at
			}
		}
		if left == 0 || r.Shared {
			break
		}
	}
	return out, nil
}
