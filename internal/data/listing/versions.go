package listing

import (
	"context"

	"github.com/droverhq/drover/internal/data/keeper"
)

// CountVersions counts the states that a query selects, through all of its pages. It wakes no entity. Before cluster
// version 12, the states on nodes of older releases count as version 0.
func CountVersions(ctx context.Context, list func(context.Context, Query) (Page, error), q Query) (
	keeper.VersionCounts, error,
) {
	counts := keeper.VersionCounts{}
	q.Limit, q.Versions = MaxLimit, true
	for {
		page, err := list(ctx, q)
		for _, version := range page.Versions {
			counts[version]++
		}
		if err != nil || page.Next == nil {
			return counts, err
		}
		q.After = *page.Next
	}
}
