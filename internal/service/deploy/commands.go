package deploy

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/sharding"
)

func (m *Manager) serveCommands(_ context.Context, t sharding.TypeName) (batcher.Commands, error) {
	h, err := m.host(t)
	if err != nil {
		return batcher.Commands{}, err
	}
	return h.batcher.Commands(), nil
}

// Commands returns the rate, the errors and the latency of each command of a service, on the hosts that reply.
func (m *Manager) Commands(ctx context.Context, t sharding.TypeName) (spec.ServiceCommandsView, error) {
	return measure(ctx, m, t, callCommands, commandsView)
}

// measure asks the hosts of a type for their figures, and merges them with view. It fails if the type is no service.
func measure[R, V any](
	ctx context.Context, m *Manager, t sharding.TypeName, method string,
	view func(hosts []protocol.MemberRecord, replies []R, errs []error) V,
) (none V, _ error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	hosts := m.hostsOf(t)
	replies, errs := askAll[R](ctx, m.Cluster, hosts, method, t)
	if i := slices.IndexFunc(errs, isNoService); i >= 0 && !slices.Contains(errs, nil) {
		return none, errs[i]
	}
	return view(hosts, replies, errs), nil
}

// unmeasured returns the sorted names of the hosts that have an error.
func unmeasured(hosts []protocol.MemberRecord, errs []error) []sharding.NodeID {
	names := []sharding.NodeID{}
	for i, err := range errs {
		if err != nil {
			names = append(names, hosts[i].Member.Node)
		}
	}
	slices.Sort(names)
	return names
}

// isNoService reports whether an error is that of Manager.host.
func isNoService(err error) bool {
	p, ok := errors.AsType[*problem.Error](err)
	return ok && p.Kind == problem.Conflict
}

// commandSum is a command on several hosts. Their counts cover different periods, so their rates are summed too.
type commandSum struct {
	stats batcher.CommandStats
	rate  float64
}

func (s commandSum) plus(other commandSum) commandSum {
	return commandSum{s.stats.Plus(other.stats), s.rate + other.rate}
}

func commandsView(hosts []protocol.MemberRecord, replies []batcher.Commands, errs []error) spec.ServiceCommandsView {
	v := spec.ServiceCommandsView{Commands: []spec.CommandStatsView{}, Unmeasured: unmeasured(hosts, errs)}
	sums := map[string]commandSum{}
	for i, reply := range replies {
		if errs[i] != nil {
			continue
		}
		seconds := max(reply.Period, time.Second).Seconds()
		for name, stats := range reply.ByName {
			sums[name] = sums[name].plus(commandSum{stats, float64(sumOf(stats.Turns[:])) / seconds})
		}
	}

	other := sums[batcher.OtherCommands]
	delete(sums, batcher.OtherCommands)
	busiestFirst := func(a, b string) int { return cmp.Or(cmp.Compare(sums[b].rate, sums[a].rate), cmp.Compare(a, b)) }
	for i, name := range slices.SortedFunc(maps.Keys(sums), busiestFirst) {
		if i < batcher.MaxCommands {
			v.Commands = append(v.Commands, sums[name].view(name))
		} else {
			other = other.plus(sums[name])
		}
	}
	if other.rate > 0 {
		v.Commands = append(v.Commands, other.view(batcher.OtherCommands))
	}
	slices.SortStableFunc(v.Commands, func(a, b spec.CommandStatsView) int {
		return cmp.Compare(min(b.Failed, 1), min(a.Failed, 1))
	})
	return v
}

func (s commandSum) view(name string) spec.CommandStatsView {
	turns, times := s.stats.Turns[:], s.stats.TimeBuckets[:]
	return spec.CommandStatsView{
		Command: name, Rate: s.rate, Turns: sumOf(turns), Refused: turns[batcher.TurnRefused],
		Failed: turns[batcher.TurnFailed], Bad: turns[batcher.TurnBad], Unavailable: turns[batcher.TurnUnavailable],
		Timed: sumOf(times), P50Seconds: percentile(times, 50), P99Seconds: percentile(times, 99),
	}
}
