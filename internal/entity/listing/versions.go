package listing

import (
	"context"
	"errors"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/datamodel/keeper"
)

// CountVersions counts the states that a query selects, through all of its pages. It wakes no entity.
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

// SampleStates returns up to n stored states of a service, by ID. They may lack their latest changes. It wakes no
// entity, and skips the shards that are unavailable.
func SampleStates(ctx context.Context, list func(context.Context, Query) (Page, error), q Query, n int) (
	map[string]keeper.ServiceState, error,
) {
	states, listed, skipped := map[string]keeper.ServiceState{}, 0, 0
	q.Versions, q.Rows, q.Partial = true, true, true
	for listed < n {
		q.Limit = n - listed
		page, err := list(ctx, q)
		if err != nil {
			return nil, err
		}
		for i, row := range page.Rows {
			var s keeper.ServiceState
			if cbor.Unmarshal(keeper.StateIn([]byte(row)), &s) == nil && s.Version > 0 {
				states[page.IDs[i]] = s
			}
		}
		listed, skipped = listed+len(page.IDs), skipped+len(page.Skipped)
		if page.Next == nil {
			break
		}
		q.After = *page.Next
	}
	if len(states) == 0 && listed+skipped > 0 {
		return nil, errors.New("their shards are unavailable")
	}
	return states, nil
}
