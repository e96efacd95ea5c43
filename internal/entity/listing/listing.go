// Package listing lists the entities of a type that have a state, ordered by shard and id.
//
// A page is read in rounds. Each round asks the leader where the state of the next shards is, because this node's own
// map may not show a shard yet in which a creation has been acknowledged. It then asks those nodes in parallel, and
// merges their ids up to the first position that one of them has not covered. The first round covers one shard and
// each further one four times as many, so that a full shard costs one round and 100 000 empty ones cost few.
//
// A cursor is a shard and an id. It does not depend on where shards are, and no node keeps anything between pages.
//
// A list keeps the order of the number of shards that it began with. A shard that has been split since is read as the
// merge of its descendants. A prefix that contains the type's key separator needs only the shard of its key.
package listing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/sharding"
)

// MaxLimit is the most ids that a page has.
const MaxLimit = 1000

const (
	maxWindow   = 4096 // shards in one round
	readsAtOnce = 64
	// minBatch is the least number of entities that a node examines, so that a small page gets past deleted ones.
	minBatch = 128
	// pageTime is the time after which a page ends early, and for which a shard that is unavailable is retried.
	pageTime    = 3 * time.Second
	callTimeout = 5 * time.Second
)

// Query asks for one page.
type Query struct {
	Type    sharding.TypeName
	Prefix  string
	After   Cursor // the zero value is the beginning
	Limit   int    // 1 to MaxLimit
	Partial bool   // skip shards that are unavailable, instead of failing
	// Stateless includes entities that only have other rows, as after a deletion.
	Stateless bool
	// Versions reads the states, to fill Page.Versions.
	Versions bool
	// Rows, with Versions, also fills Page.Rows.
	Rows bool
}

// Page is a part of the list. It may be short, or empty, without being the last.
type Page struct {
	IDs      []string
	Next     *Cursor // nil on the last page
	Skipped  []sharding.ShardID
	Versions []int // of the states, one for each of IDs; 0: unknown
	// Rows has the values of the states' rows, without later deltas. One is empty if a reply had no room for it.
	Rows []string
}

// cluster is what a page needs from other nodes.
type cluster interface {
	locate(context.Context, window) (locations, error)
	read(context.Context, sharding.Member, request) (part, error)
}

// pager reads one page.
type pager struct {
	cluster cluster
	q       Query
	at      Cursor   // everything up to here has been covered
	found   []Cursor // one more than the limit shows that there is a next page
	skipped []sharding.ShardID
	count   uint32           // as in Cursor
	shards  sharding.ShardID // that the list is ordered by
}

func readPage(ctx context.Context, c cluster, q Query) (Page, error) {
	p := &pager{cluster: c, q: q, at: Cursor{Shard: q.After.Shard, ID: q.After.ID}}
	began := time.Now()
	advanced, pause := began, time.Millisecond
	w := window{Type: q.Type, Size: 1, Count: q.After.Count, Begins: q.After == Cursor{}, Prefix: binary(q.Prefix)}
	for ; ; w.Size = min(4*w.Size, maxWindow) {
		from, giveUp := p.at, time.Since(advanced) >= pageTime
		w.First = from.Shard
		where, err := c.locate(ctx, w)
		if err != nil {
			return Page{}, err
		}
		w.Count, w.Begins, p.count = where.Count, false, where.Count
		stuck, err := p.round(ctx, w, where, giveUp && q.Partial)
		if errors.Is(err, errSplit) {
			w.Size = 1
			continue
		}
		if err != nil {
			return Page{}, err
		}
		done := uint32(p.at.Shard) >= where.NumShards
		full := len(p.found) > q.Limit || stuck != nil && len(p.found) == q.Limit
		switch {
		case done || full || p.at != from && time.Since(began) >= pageTime:
			return p.page(done), nil
		case p.at != from:
			advanced, pause = time.Now(), time.Millisecond
		case stuck != nil && giveUp:
			return Page{}, stuck.problem(q.Type)
		}
		if stuck == nil {
			continue
		}
		if wait.For(ctx, pause) != nil {
			return Page{}, stuck.problem(q.Type)
		}
		w.Attempt, pause = w.Attempt+1, min(2*pause, pageTime/16)
	}
}

func (p *pager) page(done bool) Page {
	out := Page{IDs: []string{}, Next: &p.at, Skipped: p.skipped}
	if len(p.found) > p.q.Limit {
		p.found = p.found[:p.q.Limit]
		last := p.found[p.q.Limit-1]
		out.Next = &last
		out.Skipped = slices.DeleteFunc(p.skipped, func(s sharding.ShardID) bool { return s%p.shards > last.Shard })
	} else if done {
		out.Next = nil
	}
	if out.Next != nil {
		out.Next.Count = p.count
	}
	for _, c := range p.found {
		out.IDs = append(out.IDs, string(c.ID))
		if p.q.Versions {
			out.Versions = append(out.Versions, c.version)
		}
		if p.q.Rows {
			out.Rows = append(out.Rows, c.row)
		}
	}
	return out
}

var errSplit = errors.New("a shard was split while it was read")

// round reads the located shards and advances p.at. Unless skip is set, it stops before the first shard that is
// unavailable, and returns it.
func (p *pager) round(ctx context.Context, w window, where locations, skip bool) (stuck *failure, err error) {
	parts := make([]part, len(where.Sources))
	var reads errgroup.Group
	reads.SetLimit(readsAtOnce)
	for i, source := range where.Sources {
		reads.Go(func() (err error) {
			parts[i], err = p.read(ctx, source, &where)
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	if len(where.Sources) > 0 { // a shard can be split while it is read
		now, err := p.cluster.locate(ctx, w)
		if err != nil {
			return nil, err
		}
		if now.hasSplitSince(where) {
			return nil, errSplit
		}
	}

	p.shards = sharding.ShardID(where.NumShards)
	upTo, failed := Cursor{Shard: where.End}, where.Failed
	var found []Cursor
	for _, part := range parts {
		found, failed = append(found, part.Found...), append(failed, part.Failed...)
		if part.Stop != nil && part.Stop.compare(upTo) < 0 {
			upTo = *part.Stop
		}
	}
	slices.SortFunc(failed, func(a, b failure) int { return cmp.Compare(a.Shard%p.shards, b.Shard%p.shards) })
	for _, f := range failed {
		if start := (Cursor{Shard: f.Shard % p.shards}); start.compare(upTo) >= 0 {
			break
		} else if !skip {
			upTo, stuck = start, &f
			break
		}
		p.skipped = append(p.skipped, f.Shard)
	}
	slices.SortFunc(found, Cursor.compare)
	p.found = append(p.found, slices.DeleteFunc(found, func(c Cursor) bool { return c.compare(upTo) > 0 })...)
	if upTo.compare(p.at) > 0 {
		p.at = upTo
	}
	return stuck, nil
}

// read asks one node. If it does not answer, all of its shards have failed.
func (p *pager) read(ctx context.Context, from source, where *locations) (part, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	out, err := p.cluster.read(ctx, from.Node, request{
		Type: p.q.Type, Shards: from.Shards, Shared: where.Shared,
		After:  Cursor{Shard: p.at.Shard + from.Offset, ID: p.at.ID},
		Prefix: binary(p.q.Prefix),
		Limit:  max(p.q.Limit+1-len(p.found), minBatch),

		Stateless: p.q.Stateless, Versions: p.q.Versions, Rows: p.q.Rows,
	})
	for i := range min(len(out.Found), len(out.Versions)) {
		out.Found[i].version = out.Versions[i]
	}
	for i := range min(len(out.Found), len(out.Rows)) {
		out.Found[i].row = string(out.Rows[i])
	}
	if err == nil || rpc.HasKind(err, problem.NotDurable) {
		return from.inListOrder(out, where.KeySeparator), err
	}
	why := fmt.Sprintf("node %s cannot read it: %s", from.Node.Node, problem.Detail(err))
	out = part{}
	for _, shard := range from.Shards {
		out.Failed = append(out.Failed, failure{shard, why})
	}
	return out, nil
}

// inListOrder moves the positions of a part to the shards of the list. It drops the entities that have departed.
func (s source) inListOrder(p part, separator string) part {
	p.Found = slices.DeleteFunc(p.Found, func(c Cursor) bool {
		return s.Count > 0 && sharding.ShardOfEntity(string(c.ID), separator, s.Count) != c.Shard
	})
	for i := range p.Found {
		p.Found[i].Shard -= s.Offset
	}
	if p.Stop != nil {
		p.Stop.Shard -= s.Offset
	}
	return p
}

// failure is a shard that cannot be listed at present.
type failure struct {
	Shard sharding.ShardID `cbor:"0,keyasint"`
	Why   string           `cbor:"1,keyasint"`
}

func (f *failure) problem(t sharding.TypeName) error {
	return &problem.Error{
		Kind:   problem.Unavailable,
		Detail: fmt.Sprintf("shard %d of %s cannot be listed: %s", f.Shard, t, f.Why),
		Hint: fmt.Sprintf("see drover shard explain %s %d; to list the other shards, add --partial or ?partial=1",
			t, f.Shard),
	}
}
