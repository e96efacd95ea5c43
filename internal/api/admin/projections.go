package admin

import (
	"cmp"
	"context"
	"log/slog"
	"net/url"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/index"
	"github.com/droverhq/drover/internal/datamodel/index/definition"
	"github.com/droverhq/drover/internal/entity/projection"
	"github.com/droverhq/drover/internal/entity/query"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

const (
	callProjections = "projections/1"   // nothing → projectionReport
	callWhyEmpty    = "index.explain/1" // projection.Request → why the index has no rows
)

// Projections is the data plane, as indexes and feeds need it.
type Projections interface {
	query.Plane
	ProjectionStatus() []projection.Status
}

// projectionReport is what a node tells others of its indexes and feeds.
type projectionReport struct {
	Node     sharding.NodeID                         `cbor:"0,keyasint"`
	Statuses []projection.Status                     `cbor:"1,keyasint,omitempty"`
	Filed    map[sharding.TypeName]map[string]string `cbor:"2,keyasint,omitempty"`
}

// projectionAPI serves queries, and the status of indexes and feeds.
type projectionAPI struct {
	fanOut
	plane      Projections
	queries    *query.Service
	shardMap   ShardMap
	operations *operationAPI
	file       func() *config.Config
	previous   *datadir.PreviousConfig
	log        *slog.Logger
	warned     logging.Limiter
	now        func() time.Time
}

func newProjectionAPI(c Config, operations *operationAPI) *projectionAPI {
	a := &projectionAPI{
		fanOut: newFanOut(c), plane: c.Projections, queries: query.New(c.Projections, c.Calls, c.Mux),
		shardMap: c.ShardMap, operations: operations, file: c.Reloaded, log: c.Logger,
		warned: logging.Limiter{Every: time.Hour}, now: c.Now, previous: c.Previous,
	}
	c.Mux.Handle(callProjections, func(context.Context, transport.Peer, []byte) ([]byte, error) {
		return cbor.Marshal(projectionReport{a.self.Node, a.plane.ProjectionStatus(), a.filed()})
	})
	c.Mux.Handle(callWhyEmpty, rpc.Decoded(a.serveExplain))
	c.Mux.Handle(callReview, rpc.Decoded(a.serveReview))
	return a
}

func (a *projectionAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Find, a.find)
	httpapi.Handle(s, spec.Count, a.count)
	httpapi.Handle(s, spec.Indexes, a.indexes)
	httpapi.Handle(s, spec.Feeds, a.feeds)
	httpapi.Handle(s, spec.ResyncFeed, httpapi.NoReply(a.resync))
	httpapi.Handle(s, spec.FeedFailures, a.failures)
	httpapi.Handle(s, spec.RetryFeed, a.retry)
	httpapi.Handle(s, spec.SkipFeed, a.skip)
}

func (a *projectionAPI) page(ctx context.Context, r spec.CountRequest, after string, limit int) (query.Page, error) {
	// The node may have just started.
	key := definition.Indexes + "." + r.Index
	if a.plane.Definitions(r.Type).Logged.Find(key).Key == "" {
		err := a.defineFromFile(ctx, r.Type, key, a.filed()[r.Type][key])
		if err != nil {
			return query.Page{}, err
		}
	}
	return a.queries.Find(ctx, query.Query{
		Type: r.Type, Index: r.Index, Query: index.Query{Equal: r.Equal, From: r.From, Before: r.Before},
		Prefix: r.Prefix, Partial: r.Partial, After: after, Limit: limit,
	})
}

func (a *projectionAPI) find(ctx context.Context, r spec.FindRequest) (spec.FindView, error) {
	page, err := a.page(ctx, r.Range(), r.After, cmp.Or(r.Limit, 100))
	v := spec.FindView{Next: page.Next, Skipped: page.Skipped, Outdated: page.Outdated}
	for _, m := range page.Matches {
		match := spec.MatchView{Fields: m.Shown}
		match.ID, match.Key = split.ItemIn(m.Position)
		if !utf8.ValidString(match.ID) {
			match.EscapedID = url.PathEscape(match.ID)
		}
		if len(m.Shown) == 0 {
			match.Fields = []byte("{}")
		}
		v.Results = append(v.Results, match)
	}
	return v, err
}

func (a *projectionAPI) count(ctx context.Context, r spec.CountRequest) (spec.MatchCountView, error) {
	page, err := a.page(ctx, r, "", 0)
	return spec.MatchCountView{Count: page.Count, Skipped: page.Skipped, Outdated: page.Outdated}, err
}

// totals adds up the nodes' statuses of a type, by Definition.Since.
func (a *projectionAPI) totals(
	ctx context.Context, t sharding.TypeName,
) (_ map[uint64]projection.Status, shards int, _ error) {
	layout, _, err := a.plane.Owners(t)
	if err != nil {
		return nil, 0, err
	}
	totals := map[uint64]projection.Status{}
	reports, _ := queryNodes[projectionReport](ctx, a.fanOut, callProjections) // a silent node's shards are missing
	for _, r := range reports {
		for _, s := range r.Statuses {
			if sum := totals[s.Since]; s.Type == t {
				totals[s.Since] = projection.Status{
					Built: sum.Built + s.Built, Failing: sum.Failing + s.Failing, Pending: sum.Pending + s.Pending,
					More: sum.More || s.More || s.Building > 0, Lag: max(sum.Lag, s.Lag),
					Error: cmp.Or(sum.Error, s.Error),
				}
			}
		}
	}
	return totals, len(query.Shards(layout, "")), nil
}

func byName(all []*projection.Definition) []*projection.Definition {
	return slices.SortedFunc(slices.Values(all), func(a, b *projection.Definition) int {
		return cmp.Compare(a.Name, b.Name)
	})
}

func (a *projectionAPI) feeds(ctx context.Context, r spec.FeedsRequest) (v spec.FeedsView, _ error) {
	asked, feeds := a.now(), a.plane.Definitions(r.Type).Feeds
	if len(feeds) == 0 {
		return v, nil
	}
	totals, shards, err := a.totals(ctx, r.Type)
	for _, d := range byName(feeds) {
		s := totals[d.Since]
		feed := spec.FeedView{
			Name: d.Name, Definition: d.Spec, Shards: shards, Built: min(s.Built, shards), Pending: s.Pending,
			Failing: s.Failing, FirstStamp: projection.FirstStamp(d), Error: s.Error,
		}
		if s.Built == shards && !s.More {
			feed.DeliveredUpTo = asked.Add(-s.Lag).UTC().Format(time.RFC3339)
		}
		v.Feeds = append(v.Feeds, feed)
	}
	return v, err
}

func (a *projectionAPI) indexes(ctx context.Context, r spec.IndexesRequest) (v spec.IndexesView, _ error) {
	indexes := a.plane.Definitions(r.Type).Indexes
	if len(indexes) == 0 {
		return v, nil
	}
	totals, shards, err := a.totals(ctx, r.Type)
	ctx, cancel := context.WithTimeout(ctx, projection.FindTimeout)
	defer cancel()
	for _, d := range byName(indexes) {
		s := totals[d.Since]
		x := spec.IndexView{
			Name: d.Name, Definition: d.Spec, Shards: shards, Built: min(s.Built, shards), Error: s.Error,
		}
		for _, f := range d.Index.By {
			x.Fields = append(x.Fields, f.Path)
		}
		if r.Count && x.Built == shards && x.Error == "" {
			x.Rows, x.Error = a.countRows(ctx, r.Type, d)
		}
		v.Indexes = append(v.Indexes, x)
	}
	return v, err
}

// countRows returns nil if it cannot count. If there are no rows, it looks for a misspelt path.
func (a *projectionAPI) countRows(
	ctx context.Context, t sharding.TypeName, d *projection.Definition,
) (_ *int, why string) {
	page, err := a.queries.Find(ctx, query.Query{Type: t, Index: d.Name, Partial: true})
	if err != nil || len(page.Failed) > 0 {
		return nil, ""
	}
	if page.Outdated {
		why = spec.OutdatedWarning
	}
	for _, m := range a.peers.Registered() {
		if page.Count == 0 && why == "" && a.peers.IsUp(m.Member) {
			request := projection.Request{Type: t, Index: d.Number}
			_ = a.calls.Query(ctx, m.Member, callWhyEmpty, request, &why) // a hint
		}
	}
	return &page.Count, why
}

func (a *projectionAPI) serveExplain(ctx context.Context, _ transport.Peer, r projection.Request) ([]byte, error) {
	if local := a.plane.Projections(r.Type); local != nil {
		return cbor.Marshal(local.Explain(ctx, r.Index))
	}
	return cbor.Marshal("")
}
