package swap

import (
	"context"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// role is what a strategy is to its type.
type role uint8

const (
	active role = iota
	shadow
)

// specOf gives the strategy that has the role now.
func (r role) specOf(v metadata.StrategyView) protocol.StrategySpec {
	if r == shadow {
		return v.Shadow.Spec
	}
	return v.Spec
}

// Prepare has a strategy that came into force made ready on this server. The coordinator's goroutine calls it.
func (s *Service) Prepare(t sharding.TypeName, spec protocol.StrategySpec) {
	s.prepare(t, spec, active)
}

// PrepareShadow has a shadow made ready on this server. The zero spec ends the one before.
func (s *Service) PrepareShadow(t sharding.TypeName, spec protocol.StrategySpec) {
	s.prepare(t, spec, shadow)
}

// prepare makes a strategy ready, unless this node's file forbids it. A look for signatures needs the network: it is
// made beside the coordinator's goroutine, which waits for nobody.
func (s *Service) prepare(t sharding.TypeName, spec protocol.StrategySpec, as role) {
	ready := s.Strategist.Prepare
	if as == shadow {
		ready = s.Strategist.PrepareShadow
	}
	if spec.Digest == (digest.Digest{}) || s.registry.Refusal(t, spec.Digest) == nil {
		ready(t, spec)
		return
	}
	if as == shadow {
		ready(t, protocol.StrategySpec{}) // the one before has ended
	}
	s.looks.Go(func() {
		if !s.cluster.Stands() || s.allowed(s.looking, t, spec.Digest) != nil {
			return
		}
		s.raft.View(func(m *coordinator.Machine) { // another one may have come meanwhile, and none can during the view
			now, known := m.State().Strategy(t)
			if known && len(metadata.Differences(as.specOf(now), spec)) == 0 {
				ready(t, spec)
			}
		})
	})
}

// prepareAll has everything that is in force judged anew, after this node's file has come to trust others.
func (s *Service) prepareAll() {
	s.raft.View(func(m *coordinator.Machine) { // one view, so that no entry comes in between
		for _, t := range m.State().Types() {
			now, _ := m.State().Strategy(t)
			s.prepare(t, now.Spec, active)
			s.prepare(t, now.Shadow.Spec, shadow)
		}
	})
}

// allowed judges what the cluster has in force already. What this node may not run it says loudly, once a minute:
// without a strategy to be asked, the built-in hash gives homes and nothing moves.
func (s *Service) allowed(ctx context.Context, t sharding.TypeName, d digest.Digest) error {
	err := s.registry.CheckStrategy(ctx, t, d)
	if err == nil || ctx.Err() != nil {
		return err
	}
	if ok, hidden := s.forbidden.Pass(string(t) + d.String()); ok {
		s.log.Error("node.toml does not allow the cluster's active strategy; while this node is the leader, it "+
			"allocates shards by hash and does not rebalance", "event", "strategy_forbidden",
			"type", t, "digest", d, "error", reasonOf(err), "hint", hintOf(err), "repeated", hidden)
	}
	return err
}
