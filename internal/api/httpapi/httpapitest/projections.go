package httpapitest

import (
	"context"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
)

func (n *Node) registerProjections(s *httpapi.Server) {
	httpapi.Handle(s, spec.Find, func(_ context.Context, r spec.FindRequest) (spec.FindView, error) {
		v := spec.FindView{Results: []spec.MatchView{{ID: "ada", Key: "c1", Fields: []byte(`{}`)}}}
		if r.Limit == 1 {
			v.Next, v.Skipped = "ada", append(v.Skipped, 1)
		}
		return v, n.Err
	})
	httpapi.Handle(s, spec.Count, func(context.Context, spec.CountRequest) (spec.MatchCountView, error) {
		return spec.MatchCountView{Count: 1}, n.Err
	})
	httpapi.Handle(s, spec.Indexes, func(context.Context, spec.IndexesRequest) (spec.IndexesView, error) {
		return spec.IndexesView{Indexes: []spec.IndexView{{
			Name: "value", Fields: []string{"Value"}, Shards: 2, Built: 1, Rows: new(1), Error: "a value is too large",
		}}}, n.Err
	})
	httpapi.Handle(s, spec.Feeds, func(context.Context, spec.FeedsRequest) (spec.FeedsView, error) {
		return spec.FeedsView{Feeds: []spec.FeedView{{
			Name: "sql", Shards: 2, Built: 2, DeliveredUpTo: "2026-03-01T12:00:00Z", Error: "the receiver is down",
		}}}, n.Err
	})
	httpapi.Handle(s, spec.FeedFailures,
		func(_ context.Context, r spec.FeedFailuresRequest) (spec.FeedFailuresView, error) {
			return spec.FeedFailuresView{Next: "Ym9i", Changes: []spec.FeedFailureView{{
				EntityName: spec.NameOf(r.Type, "ada"), Collection: "cards", Key: "c1", Since: "2026-03-01T12:00:00Z",
				Error: "the title is too long",
			}}}, n.Err
		})
	httpapi.Handle(s, spec.RetryFeed, func(_ context.Context, r spec.RetryFeedRequest) (spec.FeedChangesView, error) {
		return spec.FeedChangesView{Count: 1}, n.note("retry %s %s %q %q", r.Type, r.Feed, r.Entity, r.Prefix)
	})
	httpapi.Handle(s, spec.SkipFeed, func(_ context.Context, r spec.SkipFeedRequest) (spec.FeedChangesView, error) {
		return spec.FeedChangesView{Count: 1}, n.note("skip %s %s %q %q", r.Type, r.Feed, r.Entity, r.Prefix)
	})
	httpapi.Handle(s, spec.ResyncFeed, httpapi.NoReply(func(_ context.Context, r spec.ResyncRequest) error {
		return n.note("resync %s %s", r.Type, r.Feed)
	}))
}
