package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/sync/errgroup"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/entity/projection"
	"github.com/droverhq/drover/internal/entity/query"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

const callReview = "feed.review/1" // projection.Review → projection.Reviewed

const reviewsAtOnce = 16

func (a *projectionAPI) failures(ctx context.Context, r spec.FeedFailuresRequest) (v spec.FeedFailuresView, _ error) {
	limit := cmp.Or(r.Limit, 100)
	r.Limit = limit + 1 // shows whether a page follows
	var first []projection.FailedChange
	err := a.review(ctx, r, projection.List, func(page []projection.FailedChange) {
		first = append(first, page...)
		slices.SortFunc(first, func(x, y projection.FailedChange) int { return bytes.Compare(x.Position, y.Position) })
		first = first[:min(len(first), r.Limit)]
	})
	if len(first) > limit {
		first, v.Next = first[:limit], base64.RawURLEncoding.EncodeToString(first[limit].Position)
	}
	for _, c := range first {
		id, collection, key := c.Item()
		v.Changes = append(v.Changes, spec.FeedFailureView{
			EntityName: spec.NameOf(r.Type, id), Collection: collection, Key: key,
			Since: time.UnixMilli(c.Since).UTC().Format(time.RFC3339), Error: c.Error,
		})
	}
	return v, err
}

func (a *projectionAPI) retry(ctx context.Context, r spec.RetryFeedRequest) (v spec.FeedChangesView, _ error) {
	all := spec.FeedFailuresRequest{Type: r.Type, Feed: r.Feed, Entity: r.Entity, Prefix: r.Prefix}
	err := a.review(ctx, all, projection.Retry, func(page []projection.FailedChange) { v.Count += len(page) })
	return v, err
}

func (a *projectionAPI) skip(ctx context.Context, r spec.SkipFeedRequest) (v spec.FeedChangesView, _ error) {
	all := spec.FeedFailuresRequest{Type: r.Type, Feed: r.Feed, Entity: r.Entity, Prefix: r.Prefix}
	err := a.review(ctx, all, projection.Skip, func(page []projection.FailedChange) { v.Count += len(page) })
	return v, err
}

// review acts on the selected changes of each shard, up to r.Limit unless that is 0. The calls of each do not overlap.
func (a *projectionAPI) review(
	ctx context.Context, r spec.FeedFailuresRequest, action projection.Action, each func([]projection.FailedChange),
) error {
	request, err := a.newReview(r, action)
	if err != nil {
		return err
	}
	layout, ownerOf, err := a.plane.Owners(r.Type)
	if err != nil {
		return err
	}
	shards := query.Shards(layout, r.Prefix)
	if r.Entity != "" {
		shards = []sharding.ShardID{layout.ShardOf(r.Entity)}
	}
	var mu sync.Mutex
	var calls errgroup.Group
	calls.SetLimit(reviewsAtOnce)
	for _, shard := range shards {
		calls.Go(func() error {
			request := request
			request.Share = projection.ShareOf(layout, shard)
			for seen, more := 0, true; more && (r.Limit == 0 || seen < r.Limit); more = request.From != nil {
				page, err := a.reviewPage(ctx, ownerOf(shard), request)
				if err != nil {
					return err
				}
				mu.Lock()
				each(page.Changes)
				mu.Unlock()
				request.From, seen = page.Next, seen+len(page.Changes)
			}
			return nil
		})
	}
	return calls.Wait()
}

func (a *projectionAPI) newReview(r spec.FeedFailuresRequest, action projection.Action) (projection.Review, error) {
	from, errAfter := base64.RawURLEncoding.DecodeString(r.After)
	d, errFeed := query.Named(a.plane.Definitions(r.Type).Feeds, r.Type, "feed", r.Feed)
	switch err := cmp.Or(a.plane.CheckStored(r.Type), errFeed); {
	case err != nil:
		return projection.Review{}, err
	case errAfter != nil:
		return projection.Review{}, &problem.Error{
			Kind: problem.BadRequest, Detail: "after is not a cursor", Hint: "pass next from the previous page",
		}
	case r.Entity != "" && r.Prefix != "":
		return projection.Review{}, &problem.Error{
			Kind: problem.BadRequest, Detail: "both an entity and a prefix are given", Hint: "give only one",
		}
	}
	return projection.Review{
		Type: r.Type, Feed: d.Number, Action: action, IDPrefix: []byte(r.Entity + r.Prefix), Exact: r.Entity != "",
		From: from, Limit: cmp.Or(r.Limit, projection.MaxReviewed),
	}, nil
}

func (a *projectionAPI) reviewPage(
	ctx context.Context, owner sharding.Member, r projection.Review,
) (page projection.Reviewed, _ error) {
	ctx, cancel := context.WithTimeout(ctx, projection.FindTimeout)
	defer cancel()
	err := errors.New("it has no owner")
	if !owner.IsZero() {
		err = a.calls.Query(ctx, owner, callReview, r, &page)
	}
	if err == nil {
		return page, nil
	}
	return page, &problem.Error{
		Kind:   problem.Unavailable,
		Detail: fmt.Sprintf("cannot %s the changes in shard %d: %s", r.Action, r.Share.Shard, problem.Detail(err)),
		Hint:   "run the command again once drover cluster shards " + string(r.Type) + " shows all shards served",
	}
}

func (a *projectionAPI) serveReview(ctx context.Context, _ transport.Peer, r projection.Review) ([]byte, error) {
	local := a.plane.Projections(r.Type)
	if local == nil {
		return nil, errors.New("its node does not host the type")
	}
	ctx, cancel := context.WithTimeout(ctx, projection.FindTimeout)
	defer cancel()
	page, err := local.Review(ctx, r)
	if err != nil {
		return nil, err
	}
	return cbor.Marshal(page)
}
