package runner

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

// A strategy needs more as the cluster grows, and stops working at a limit. Operators are warned before that.

const (
	// warnAt is the part of a limit from which a call is near it.
	warnAt = 0.7
	// warnFor is how long the warning outlasts such a call. The largest calls, such as those of a drain, are rare.
	warnFor = time.Hour
	// slowCalls is the number of latest calls whose median time counts. A single slow call is the machine's fault.
	slowCalls = 15
)

// nearLimit says which limit on fuel or memory a call has nearly reached, or returns "".
func nearLimit(a *coordinator.AskStrategy, c host.CallFigures) string {
	fuel := host.Limits{Fuel: int64(a.Spec.Fuel)}.FuelOf(a.Input, len(a.Shards))
	memory := cmp.Or(a.Spec.Memory, host.DefaultMemoryPages*host.PageBytes)
	_, isBuiltin := strategies.NameOf(a.Spec.Digest)
	switch {
	case c.Verdict == host.VerdictFuel:
		c.Fuel = fuel
	case isBuiltin && a.Spec.Fuel == 0: // the default suffices at every size, and balanced spends what it can spare
		c.Fuel = 0
	}
	return cmp.Or(describeUse(a, "fuel", float64(c.Fuel)/float64(fuel)),
		describeUse(a, "memory", float64(c.Pages)*host.PageBytes/float64(memory)))
}

func describeUse(a *coordinator.AskStrategy, limit string, part float64) string {
	if part < warnAt {
		return ""
	}
	const format = "with %d nodes and %d shards, %s has used %.0f%% of its %s: raise %[5]s before the cluster grows"
	return fmt.Sprintf(format, len(a.Input.Nodes), len(a.Input.Owners), a.Op, 100*min(part, 1), limit)
}

// checkUse follows a call that has been added to the figures, and reports whether a warning begins.
func (st *typeStats) checkUse(a *coordinator.AskStrategy, c host.CallFigures) bool {
	warning := nearLimit(a, c)
	if n := len(st.time); warning == "" && n >= slowCalls {
		median := time.Duration(slices.Sorted(slices.Values(st.time[n-slowCalls:]))[slowCalls/2]) * time.Microsecond
		budget := cmp.Or(time.Duration(a.Spec.Budget)*time.Millisecond, host.DefaultBudget)
		warning = describeUse(a, "budget", float64(median)/float64(budget))
	}
	if warning == "" {
		return false
	}
	begins := time.Since(st.warnedAt) >= warnFor
	st.warning, st.warnedAt = warning, time.Now()
	return begins
}

// NearLimit returns the finding near-limit if the active strategy of a type has it on this node, and otherwise nil.
func (s *Strategist) NearLimit(t sharding.TypeName, policy protocol.FindingPolicy) []finding.Finding {
	s.mu.Lock()
	defer s.mu.Unlock()
	st, active := s.stats[t], s.prepared[t]
	current := st != nil && active != nil && st.of == active.key
	if !current || time.Since(st.warnedAt) >= warnFor || slices.Contains(policy.Allow, string(finding.NearLimit)) {
		return nil
	}
	return []finding.Finding{{Name: finding.NearLimit, Detail: st.warning, Advisory: true}}
}
