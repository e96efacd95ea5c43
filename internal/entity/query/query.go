// Package query answers the queries of indexes. It divides a type into shards by this node's map, calls each owner
// once, and merges the results. An owner confirms that it serves exactly the expected share of the type, so a map that
// is out of date causes a retry, and never a short answer. The leader is asked only to allocate shards.
package query

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/sync/errgroup"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/index"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/entity/projection"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

const (
	callFind = "index.find/1" // projection.Request → projection.Result

	// MaxLimit is the size of the largest page.
	MaxLimit = 1000
	// maxShards bounds the shards that one query reads.
	maxShards = 4096
	// retryFor and retryPartialFor bound the time in which attempts begin.
	retryFor        = 3 * time.Second
	retryPartialFor = 500 * time.Millisecond
)

// Plane is the node's data plane.
type Plane interface {
	CheckStored(sharding.TypeName) error
	Definitions(sharding.TypeName) *projection.Set
	Projections(sharding.TypeName) *projection.Type
	Owners(sharding.TypeName) (*layout.Layout, func(sharding.ShardID) sharding.Member, error)
	Allocate(sharding.TypeName, []sharding.ShardID)
}

// Query selects a page of an index.
type Query struct {
	index.Query
	Type    sharding.TypeName
	Index   string
	Prefix  string // of the IDs
	After   string // Page.Next
	Limit   int    // 0: only count
	Partial bool   // name the shards that do not answer or may be outdated, instead of failing
}

// Page is the result of a query.
type Page struct {
	projection.Result
	Next    string             // empty on the last page
	Skipped []sharding.ShardID // whose matches are missing, or may be
}

// Service runs the queries of this node's clients, and serves its part in those of other nodes.
type Service struct {
	plane Plane
	calls *rpc.Client
}

// New returns a Service and registers its RPC handler.
func New(plane Plane, calls *rpc.Client, mux *rpc.Mux) *Service {
	s := &Service{plane, calls}
	mux.Handle(callFind, rpc.Decoded(s.serve))
	return s
}

func (s *Service) serve(ctx context.Context, _ transport.Peer, r projection.Request) ([]byte, error) {
	local := s.plane.Projections(r.Type)
	if local == nil {
		return nil, dataplane.NotDurable(r.Type)
	}
	result, err := local.Find(ctx, r)
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(result)
}

// Named returns one of a type's indexes or feeds. what is "index" or "feed".
func Named(all []*projection.Definition, t sharding.TypeName, what, name string) (*projection.Definition, error) {
	var names []string
	for _, d := range all {
		if d.Name == name {
			return d, nil
		}
		names = append(names, d.Name)
	}
	slices.Sort(names)
	return nil, &problem.Error{
		Kind: problem.BadRequest, Known: names, Hint: "define it in node.toml, or with drover cluster set",
		Detail: fmt.Sprintf("type %s has no %s %s%s", t, what, problem.Quote(name), tomldoc.DidYouMean(name, names)),
	}
}

// Find returns a page, or a count.
func (s *Service) Find(ctx context.Context, q Query) (Page, error) {
	if err := s.plane.CheckStored(q.Type); err != nil {
		return Page{}, err
	}
	d, err := Named(s.plane.Definitions(q.Type).Indexes, q.Type, "index", q.Index)
	if err != nil {
		return Page{}, err
	}
	r, err := q.request(d)
	if err != nil {
		return Page{}, &problem.Error{Kind: problem.BadRequest, Detail: err.Error(), Hint: "the index is " + d.Spec}
	}
	deadline := time.Now().Add(retryFor)
	if q.Partial {
		deadline = time.Now().Add(retryPartialFor)
	}
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, retryPartialFor) {
		result, err := s.attempt(ctx, r)
		if err != nil {
			return Page{}, err
		}
		passing := func(f projection.Failure) bool { return !f.Lasting }
		mayPass := slices.ContainsFunc(result.Failed, passing) ||
			len(result.Doubts) > 0 && !slices.ContainsFunc(result.Doubts, isLasting)
		if !mayPass || time.Until(deadline) < pause || wait.For(ctx, pause) != nil {
			return q.page(d, result)
		}
	}
}

// cursorPrefix ties a cursor to a definition. The rest of it is the position of the last match.
func cursorPrefix(d *projection.Definition) []byte {
	sum := sha256.Sum256([]byte(d.Spec))
	return sum[:4:4]
}

func (q Query) request(d *projection.Definition) (r projection.Request, err error) {
	r = projection.Request{Type: q.Type, Index: d.Number, IDPrefix: []byte(q.Prefix), Dates: q.Dates()}
	if q.Limit > 0 {
		r.Limit = q.Limit + 1 // shows whether a page follows
	}
	r.From, r.To, err = d.Index.Range(q.Query)
	if err != nil || q.After == "" {
		return r, err
	}
	cursor, err := base64.RawURLEncoding.DecodeString(q.After)
	last, ok := bytes.CutPrefix(cursor, cursorPrefix(d))
	if err != nil || !ok || bytes.Compare(last, r.From) < 0 || bytes.Compare(last, r.To) >= 0 {
		return r, errors.New("after does not belong to this query: pass the value of next from its previous page")
	}
	r.From = keeper.Successor(last)
	return r, nil
}

func isLasting(f projection.Failure) bool { return f.Lasting }

func (q Query) page(d *projection.Definition, r projection.Result) (Page, error) {
	if i := slices.IndexFunc(r.Doubts, isLasting); i >= 0 && !q.Partial {
		return Page{}, &problem.Error{
			Kind:   problem.Conflict,
			Detail: fmt.Sprintf("index %s of %s may lack matches: %s", q.Index, q.Type, r.Doubts[i].Why),
			Hint:   "run drover entity upgrade " + string(q.Type) + "; a partial query returns what is stored",
		}
	}
	incomplete := slices.Concat(r.Failed, r.Doubts)
	slices.SortFunc(incomplete, func(a, b projection.Failure) int { return cmp.Compare(a.Shard, b.Shard) })
	if len(incomplete) > 0 && !q.Partial {
		f := incomplete[0]
		return Page{}, &problem.Error{
			Kind:   problem.Unavailable,
			Detail: fmt.Sprintf("index %s of %s is unavailable in shard %d: %s", q.Index, q.Type, f.Shard, f.Why),
			Hint:   "see drover index status " + string(q.Type) + "; a partial query skips such shards",
		}
	}
	page := Page{Result: r}
	for _, f := range incomplete {
		page.Skipped = append(page.Skipped, f.Shard)
	}
	page.Matches = projection.First(r.Matches, q.Limit)
	if len(r.Matches) > q.Limit {
		page.Next = base64.RawURLEncoding.EncodeToString(append(cursorPrefix(d), page.Matches[q.Limit-1].Position...))
	}
	return page, nil
}

// Shards returns the shards that serve the IDs with a prefix.
func Shards(l *layout.Layout, prefix string) (shards []sharding.ShardID) {
	if l.KeySeparator() != "" && strings.Contains(prefix, l.KeySeparator()) {
		return []sharding.ShardID{l.ShardOf(prefix)}
	}
	for shard := range sharding.ShardID(l.Count()) {
		if !l.IsAlias(shard) {
			shards = append(shards, shard)
		}
	}
	return shards
}

// attempt calls each owner once.
func (s *Service) attempt(ctx context.Context, r projection.Request) (all projection.Result, _ error) {
	layout, ownerOf, err := s.plane.Owners(r.Type)
	if err != nil {
		return all, err
	}
	shards := Shards(layout, string(r.IDPrefix))
	if len(shards) > maxShards {
		return all, &problem.Error{
			Kind: problem.BadRequest, Hint: "give a prefix with a shard key and the type's key_separator",
			Detail: fmt.Sprintf("type %s has %d shards, and a query reads at most %d", r.Type, len(shards), maxShards),
		}
	}
	shares := map[sharding.Member][]projection.Share{}
	for _, shard := range shards {
		shares[ownerOf(shard)] = append(shares[ownerOf(shard)], projection.ShareOf(layout, shard))
	}
	var mu sync.Mutex
	var calls errgroup.Group
	for owner, own := range shares {
		calls.Go(func() error {
			part, err := s.call(ctx, owner, r, own)
			mu.Lock()
			defer mu.Unlock()
			all.Matches, all.Failed = append(all.Matches, part.Matches...), append(all.Failed, part.Failed...)
			all.Doubts = append(all.Doubts, part.Doubts...)
			all.Count, all.Outdated = all.Count+part.Count, all.Outdated || part.Outdated
			return err
		})
	}
	err = calls.Wait()
	return all, err
}

// call returns an error only if the whole query is refused.
func (s *Service) call(
	ctx context.Context, owner sharding.Member, r projection.Request, shares []projection.Share,
) (result projection.Result, _ error) {
	ctx, cancel := context.WithTimeout(ctx, projection.FindTimeout+2*time.Second)
	defer cancel()
	err := errors.New("it has no owner")
	if !owner.IsZero() {
		r.Shards = shares
		err = s.calls.Query(ctx, owner, callFind, r, &result)
	}
	switch {
	case err == nil, rpc.HasKind(err, problem.Conflict), rpc.HasKind(err, problem.NotDurable):
		return result, err
	case rpc.HasKind(err, problem.Busy):
		return result, &problem.Error{
			Kind: problem.Unavailable, Overloaded: true,
			Detail: fmt.Sprintf("node %s is overloaded with queries of %s", owner.Node, r.Type),
		}
	}
	var shards []sharding.ShardID
	for _, share := range shares {
		result.Failed = append(result.Failed, projection.Failure{Shard: share.Shard, Why: problem.Detail(err)})
		shards = append(shards, share.Shard)
	}
	if owner.IsZero() {
		s.plane.Allocate(r.Type, shards)
	}
	return result, nil
}
