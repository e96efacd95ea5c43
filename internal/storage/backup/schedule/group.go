package schedule

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/sharding"
)

// Group has the schedules of a node. No two share a type or a location. That of [backup] is the first, if there is one.
type Group []*Schedule

// Connect prepares the schedules to run, and registers the calls between nodes. An empty group declines all backups.
func (g Group) Connect(calls *rpc.Client, mux *rpc.Mux) {
	for _, s := range g {
		s.group, s.calls, s.requested = g, calls, make(chan struct{}, 1)
	}
	mux.Handle(callTake, rpc.Decoded(g.serveTake))
	mux.Handle(callStatus, rpc.Decoded(g.serveStatus))
	mux.Handle(callRecord, rpc.Decoded(g.serveRecord))
}

// Run follows all schedules until ctx ends.
func (g Group) Run(ctx context.Context) {
	var running sync.WaitGroup
	for _, s := range g {
		running.Go(func() { s.run(ctx) })
	}
	running.Wait()
}

// Group returns all schedules of the node.
func (s *Schedule) Group() Group { return s.group }

// Name returns the schedule's types, separated by commas. It is empty for that of [backup].
func (s *Schedule) Name() string { return joinTypes(s.Types) }

func joinTypes(types []sharding.TypeName) string {
	names := make([]string, len(types))
	for i, t := range types {
		names[i] = string(t)
	}
	return strings.Join(names, ",")
}

// scope returns the types to back up. That of [backup] has all that have no schedule of their own.
func (s *Schedule) scope() backup.Scope {
	scope := backup.Scope{Only: s.Types}
	for _, other := range s.group {
		if len(s.Types) == 0 {
			scope.Except = append(scope.Except, other.Types...)
		}
	}
	slices.Sort(scope.Except)
	return scope
}

// Latest returns the schedule's outcomes in the log.
func (s *Schedule) Latest(state *metadata.State) metadata.Backups {
	return state.BackupsOf(s.Name())
}

// IsOverdue reports whether another backup should have been completed since some time.
func (s *Schedule) IsOverdue(since time.Time) bool { return s.Now().Sub(since) > 2*s.Every+time.Minute }

// elsewhere returns the stored types that are not in the schedule. Each has the number of the latest complete backup
// of its own schedule, or 0.
func (s *Schedule) elsewhere(state *metadata.State) map[sharding.TypeName]uint64 {
	numbers, own := map[sharding.TypeName]uint64{}, s.scope()
	for _, t := range state.Types() {
		if own.Has(t) || state.Persistence(t) == "" {
			continue
		}
		numbers[t] = 0
		for _, other := range s.group {
			success := other.Present(other.Latest(state)).Success
			leftOut := slices.Contains(strings.Split(success.Separate, ","), string(t)) // before the type returned
			if other.scope().Has(t) && success.Omitted == 0 && !leftOut {
				numbers[t] = success.Number
			}
		}
	}
	return numbers
}
