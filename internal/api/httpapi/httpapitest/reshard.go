package httpapitest

import (
	"cmp"
	"context"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

func (n *Node) registerReshard(s *httpapi.Server) {
	idle := func(t sharding.TypeName) spec.ReshardView {
		return spec.ReshardView{Type: t, State: spec.ReshardIdle, Initial: 4, Shards: 4, Goal: 4}
	}
	begun := func(t sharding.TypeName, state string, goal uint32) spec.ReshardView {
		return spec.ReshardView{
			Type: t, State: state, Initial: 4, Shards: 8, Goal: goal, Splits: goal - 4, Finished: 1,
			Active:   []spec.SplitView{{Parent: 1, Child: 5, Node: "b", State: "copying"}},
			Obstacle: "shard 2 cannot be split yet: it is moving",
		}
	}
	httpapi.Handle(s, spec.ReshardStatus, func(_ context.Context, r spec.ReshardTarget) (spec.ReshardView, error) {
		return idle(r.Type), n.Err
	})
	httpapi.Handle(s, spec.PauseReshard, func(_ context.Context, r spec.ReshardTarget) (spec.ReshardView, error) {
		return begun(r.Type, spec.ReshardPaused, 8), n.note("pause-reshard %s", r.Type)
	})
	httpapi.Handle(s, spec.Reshard, func(_ context.Context, r spec.ReshardRequest) (spec.ReshardView, error) {
		v, err, goal := idle(r.Type), n.Err, cmp.Or(r.Shards, 8)
		if !r.DryRun {
			v, err = begun(r.Type, spec.ReshardRunning, goal), n.note("reshard %s %d", r.Type, goal)
		}
		v.Cost = &spec.ReshardCost{
			Goal: goal, Bytes: 3 << 20, Disks: []spec.DiskNeedView{{Node: "a", Needed: 1 << 20, Available: 1 << 30}},
		}
		return v, err
	})
}
