package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/hash"
)

// restless moves shard 0 to the other of two nodes whenever it can.
type restless struct{ hash.Strategy }

func (restless) Rebalance(s *pluginapi.Snapshot) (p pluginapi.Plan, err error) {
	if !s.IsBusy(0) && len(s.Candidates) == 2 {
		p.Moves = []pluginapi.Move{{Target: 1 - s.OwnerOf(0)}}
	}
	return p, nil
}

// A finding is reported once within 45 s. It reverts only a recent strategy of a type that enforces.
func TestFindingsOfTheActiveStrategy(t *testing.T) {
	enforce := protocol.FindingPolicy{Enforce: true}
	for name, c := range map[string]struct {
		policy   protocol.FindingPolicy
		after    func(*loaded)
		warnings int
		reverted bool
	}{
		"warn":         {warnings: 1},
		"enforce":      {policy: enforce, warnings: 1, reverted: true},
		"a new leader": {policy: enforce, after: (*loaded).elect, warnings: 1, reverted: true},
		"allowed":      {policy: protocol.FindingPolicy{Enforce: true, Allow: []string{"never-settles"}}},
		"established":  {policy: enforce, after: func(k *loaded) { k.wall += probation.Milliseconds() }, warnings: 1},
		"rolled back to": {policy: enforce, warnings: 1, after: func(k *loaded) {
			k.ask(SwapStrategy{Type: "t", Spec: specOf("fill")})
			k.ask(RollBack{Type: "t"})
		}},
	} {
		k := &loaded{keepers: newKeepers(t, 2, 1, "a", "b"), wall: 1}
		k.m.cfg.MonitorStrategies, k.m.schedulers.RebalanceInterval = true, 2*time.Second
		k.region.Findings = c.policy
		k.add("b")
		require.Empty(t, k.ask(SwapStrategy{Type: "t", Spec: specOf("restless")}).Err)
		if c.after != nil {
			c.after(k)
		}
		warnings := 0
		for range 45 {
			k.at, k.wall = k.at.Add(time.Second), k.wall+1000
			for _, n := range of[Note](k.do(Ticked{Wall: k.wall})) {
				if n.Kind == NoteStrategyFinding {
					warnings++
				}
			}
			if s := k.shards()[0]; s.State == protocol.Moving {
				k.do(Received{s.Owner, &protocol.HandOffComplete{Type: "t", Epoch: s.Epoch}})
			} else {
				started := []protocol.ShardEpoch{{Epoch: s.Epoch}}
				k.do(Received{s.Owner, &protocol.ShardStarted{Type: "t", Shards: started}})
			}
		}
		v, _ := k.m.State().Strategy("t")
		assert.Equal(t, c.warnings, warnings, name)
		assert.Equal(t, c.reverted, v.Spec.Source == "leastshard", name)
		assert.Equal(t, c.warnings > 0 && !c.reverted, len(k.m.Findings("t")) > 0, name)
	}
}
