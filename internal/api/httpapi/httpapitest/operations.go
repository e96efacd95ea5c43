package httpapitest

import (
	"context"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Register implements httpapi.Node. A test that needs other replies for an operation calls httpapi.Handle afterwards.
func (n *Node) Register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Members, httpapi.NoRequest(n.Members))
	httpapi.Handle(s, spec.Workers, func(context.Context, spec.WorkersQuery) (spec.WorkersView, error) {
		return spec.WorkersView{Types: []spec.WorkerTypeView{{
			Type: "poller", Shards: 4, Count: 1, Unhealthy: 1,
			States: map[string]int{"up": 1, "joining": 0, "draining": 0, "replaced": 0},
			Workers: []spec.WorkerView{{
				Name: "w1", State: "up", Unhealthy: "no database", Warning: "no metric", Capacity: 100, Shards: 4,
			}},
		}}}, n.Err
	})
	httpapi.Handle(s, spec.Leader, httpapi.NoRequest(n.Leader))
	httpapi.Handle(s, spec.Migrations, httpapi.NoRequest(n.Migrations))
	httpapi.Handle(s, spec.Replication, httpapi.NoRequest(n.Replication))
	httpapi.Handle(s, spec.Ready, httpapi.Local(n.Ready))
	httpapi.Handle(s, spec.Routers, httpapi.Local(n.Routers))
	httpapi.Handle(s, spec.DeadLetters, httpapi.Local(n.DeadLetters))
	httpapi.Handle(s, spec.AllDeadLetters, httpapi.Local(func() spec.AllDeadLettersView {
		letters := []spec.NodeLetterView{{Node: "a", DeadLetterView: n.DeadLetters().Letters[0]}}
		return spec.AllDeadLettersView{Total: 9, Recent: 1, Letters: letters, Silent: []sharding.NodeID{"b"}}
	}))
	httpapi.Handle(s, spec.Overview, httpapi.Local(n.Overview))
	httpapi.Handle(s, spec.Load, n.Load)
	httpapi.Handle(s, spec.Hottest, n.Hottest)
	httpapi.Handle(s, spec.TypeLoad, httpapi.NoRequest(n.typeLoad))
	httpapi.Handle(s, spec.Outliers, httpapi.NoRequest(n.outliers))
	httpapi.Handle(s, spec.Shards, func(ctx context.Context, r spec.TypeQuery) (spec.ShardsView, error) {
		return n.Shards(ctx, r.Type)
	})
	httpapi.Handle(s, spec.Explain, func(ctx context.Context, r spec.ShardRequest) (spec.ExplainView, error) {
		return n.Explain(ctx, r.Type, r.Shard)
	})
	httpapi.Handle(s, spec.ShardEntities, func(_ context.Context, r spec.ShardRequest) (
		spec.ShardEntitiesView, error,
	) {
		return spec.ShardEntitiesView{
			Type: r.Type, Shard: r.Shard, Node: "a", Epoch: 7, State: "homed", Entities: 3, Truncated: true,
			IDs: []string{"a b"}, EscapedIDs: []string{"%FF"},
		}, n.Err
	})
	httpapi.Handle(s, spec.Locate, func(_ context.Context, r spec.LocateRequest) (spec.LocationView, error) {
		return spec.LocationView{Type: r.Type, Shard: sharding.ShardOfEntity(r.Entity, ":", 4)}, n.Err
	})
	httpapi.Handle(s, spec.Strategies, httpapi.NoRequest(n.Strategies))
	httpapi.Handle(s, spec.Promote, func(ctx context.Context, r spec.ChangeBody) (spec.SwapView, error) {
		v, err := n.Promote(ctx, r.Type, r.Expected())
		return spec.SwapView{StrategyView: v}, err
	})
	httpapi.Handle(s, spec.Rollback, func(ctx context.Context, r spec.ChangeBody) (spec.StrategyView, error) {
		return n.Rollback(ctx, r.Type, r.Expected())
	})
	httpapi.Handle(s, spec.EndShadow, func(ctx context.Context, r spec.TypeRequest) (spec.StrategyView, error) {
		return n.EndShadow(ctx, r.Type)
	})
	httpapi.Handle(s, spec.MoveShard, n.Mover(n.Explain))
	httpapi.Handle(s, spec.Health, httpapi.Local(health))
	n.EntityAdmin().Register(s)
	n.registerData(s)
	n.registerNames(s)
	n.registerPlans(s)
	n.registerCommands(s)
	n.registerUpgrade(s)
}

// registerCommands serves the operations that are noted in Calls.
func (n *Node) registerCommands(s *httpapi.Server) {
	httpapi.Handle(s, spec.Drain, httpapi.NoReply(func(_ context.Context, r spec.DrainRequest) error {
		if r.Type != nil {
			return n.note("drain %s %s %t", r.Node, *r.Type, r.On)
		}
		return n.note("drain %s %t", r.Node, r.On)
	}))
	httpapi.Handle(s, spec.Forget, httpapi.NoReply(func(_ context.Context, r spec.NodeRequest) error {
		if r.Node == "a" {
			return &problem.Error{
				Kind: problem.Conflict, Detail: "node a is up", Hint: "only a dead node can be forgotten",
			}
		}
		return n.note("forget %s", r.Node)
	}))
	httpapi.Handle(s, spec.Leave, httpapi.NoReply(func(context.Context, spec.None) error { return n.note("leave") }))
	httpapi.Handle(s, spec.Pause, httpapi.NoReply(func(_ context.Context, _ spec.None) error {
		return n.note("pause true")
	}))
	httpapi.Handle(s, spec.Resume, httpapi.NoReply(func(_ context.Context, _ spec.None) error {
		return n.note("pause false")
	}))
	httpapi.Handle(s, spec.PinShard, httpapi.NoReply(func(_ context.Context, r spec.PlaceRequest) error {
		return n.note("pin %s %d %s", r.Type, r.Shard, r.Node)
	}))
	httpapi.Handle(s, spec.RecoverShard, httpapi.NoReply(func(_ context.Context, r spec.RecoverRequest) error {
		return n.note("recover %s %d", r.Type, r.Shard)
	}))
	httpapi.Handle(s, spec.Set, httpapi.NoReply(func(_ context.Context, r spec.SetRequest) error {
		return n.note("set %s %s", r.Name, r.Value)
	}))
	httpapi.Handle(s, spec.Scrub, func(_ context.Context, r spec.NodeRequest) (spec.NodesHealthView, error) {
		return spec.NodesHealthView{Nodes: healthyNodes()}, n.note("scrub %s", r.Node)
	})
	n.registerReshard(s)
	n.registerRules(s)
	n.registerProjections(s)
	httpapi.Handle(s, spec.Release, httpapi.NoReply(func(context.Context, spec.None) error {
		return n.note("release")
	}))
	httpapi.Handle(s, spec.Erasure, func(context.Context, spec.None) (spec.ErasureView, error) {
		return spec.ErasureView{Done: true, Nodes: []spec.NodeErasureView{{Node: "a", Done: true}}}, n.Err
	})
	httpapi.Handle(s, spec.Backups, func(context.Context, spec.BackupsRequest) (spec.BackupsView, error) {
		b := spec.BackupView{Path: "s3://bucket/drover-20260101T000000.000Z.backup", Began: "2026-01-01T00:00:00Z"}
		return spec.BackupsView{
			To: "s3://bucket/", Every: "1h0m0s", Keep: "720h0m0s", LastSuccess: &b, Warnings: []string{},
			Backups: []spec.BackupView{b},
		}, n.Err
	})
	httpapi.Handle(s, spec.DropType, func(_ context.Context, r spec.DropRequest) (spec.DropView, error) {
		v := spec.DropView{
			Type: r.Type, State: spec.DropRemoved, Shards: 4,
			Persistence: "embedded", Nodes: []sharding.NodeID{"a", "b"},
		}
		if !r.Confirm {
			return v, n.Err
		}
		v.State = spec.DropDone
		return v, n.note("drop-type %s", r.Type)
	})
}

// Mover returns the function of spec.MoveShard for a cluster whose shards are where explain says.
func (n *Node) Mover(
	explain func(context.Context, sharding.TypeName, sharding.ShardID) (spec.ExplainView, error),
) func(context.Context, spec.PlaceRequest) (*spec.ExplainView, error) {
	return func(ctx context.Context, r spec.PlaceRequest) (*spec.ExplainView, error) {
		if v, err := explain(ctx, r.Type, r.Shard); err == nil && v.IsSettledOn(r.Node) {
			return &v, nil
		}
		return nil, n.note("move %s %d %s", r.Type, r.Shard, r.Node)
	}
}

func (n *Node) registerUpgrade(s *httpapi.Server) {
	httpapi.Handle(s, spec.Upgrade, func(context.Context, spec.None) (spec.UpgradeView, error) {
		return pendingUpgrade(), n.Err
	})
	httpapi.Handle(s, spec.Activate, func(context.Context, spec.None) (spec.UpgradeView, error) {
		nodes := []spec.ReleaseView{{Name: "a", Version: "v1.1.0", Reads: 2}}
		return spec.UpgradeView{Active: 2, Activated: new("2026-01-02T03:04:05Z"), Nodes: nodes}, n.note("activate")
	})
	httpapi.Handle(s, spec.Settings, func(context.Context, spec.None) (spec.SettingsView, error) {
		ttl := spec.SettingView{Name: "lease_ttl", Value: "5s", Drift: []spec.FiledView{{Node: "b", Value: "10s"}}}
		return spec.SettingsView{Settings: []spec.SettingView{ttl}}, n.Err
	})
}

// pendingUpgrade has version 2 wait for b.
func pendingUpgrade() spec.UpgradeView {
	return spec.UpgradeView{
		Active: 1, Next: new(uint32(2)),
		WaitsFor: []spec.WaitView{{Node: "b", Why: "node b, which reads up to version 1"}},
		Nodes: []spec.ReleaseView{
			{Name: "a", Version: "v1.1.0", Reads: 2}, {Name: "b", Version: "v1.0.0", Reads: 1},
		},
	}
}

func health() spec.HealthView {
	return spec.HealthView{
		Types: []spec.TypeHealthView{{Type: "counter", Hosts: 2}},
		Nodes: []spec.NodeReadinessView{{Node: "a"}, {Node: "b"}},
	}
}
