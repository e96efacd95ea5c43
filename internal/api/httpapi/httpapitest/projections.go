package httpapitest

import (
	"context"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
)

func (n *Node) registerProjections(s *httpapi.Server) {
	httpapi.Handle(s, spec.Find, func(context.Context, spec.FindRequest) (spec.FindView, error) {
		return spec.FindView{Results: []spec.MatchView{{ID: "ada", Key: "c1", Fields: []byte(`{"total":3}`)}}}, n.Err
	})
	httpapi.Handle(s, spec.Count, func(context.Context, spec.CountRequest) (spec.MatchCountView, error) {
		return spec.MatchCountView{Count: 1}, n.Err
	})
	httpapi.Handle(s, spec.Indexes, func(context.Context, spec.IndexesRequest) (spec.IndexesView, error) {
		return spec.IndexesView{}, n.Err
	})
	httpapi.Handle(s, spec.Feeds, func(context.Context, spec.FeedsRequest) (spec.FeedsView, error) {
		return spec.FeedsView{}, n.Err
	})
	httpapi.Handle(s, spec.ResyncFeed, httpapi.NoReply(func(_ context.Context, r spec.ResyncRequest) error {
		return n.note("resync %s %s", r.Type, r.Feed)
	}))
}
