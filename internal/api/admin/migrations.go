package admin

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replica"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

const callProgress = "joins/1" // nothing → []replica.Progress

// migrationAPI lists the migrations and their progress.
type migrationAPI struct {
	shardMap ShardMap
	replicas *replica.Store // nil if no type uses the embedded storage engine
	peers    *peers.Peers
	calls    *rpc.Client
}

func newMigrationAPI(c Config) *migrationAPI {
	a := &migrationAPI{shardMap: c.ShardMap, replicas: c.Replicas, peers: c.Peers, calls: c.Calls}
	c.Mux.Handle(callProgress, a.serveProgress)
	return a
}

func (a *migrationAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Migrations, httpapi.NoRequest(a.Migrations))
}

// Migrations lists the migrations of the whole cluster. The shard map has them, and the owners report their progress.
func (a *migrationAPI) Migrations(ctx context.Context) (view spec.MigrationsView, _ error) {
	names, owners := a.peers.Volumes(), map[sharding.Member]bool{}
	for _, t := range a.shardMap.Types() {
		if a.shardMap.IsWorkerType(t) { // it has no state, and its owners are no nodes
			continue
		}
		shards, _ := a.shardMap.Records(t)
		for s := range session.Allocated(shards) {
			m := spec.MigrationView{
				Type: t, Shard: s.Shard, From: s.Owner.Node, To: s.Target.Node,
				Purpose: spec.PurposeMove, Phase: spec.PhaseSwitching,
			}
			if m.To == "" {
				m.To, m.Purpose = names[s.Copies.Joiner()], spec.PurposeStandby
			}
			if m.To == "" {
				continue
			}
			if s.State == protocol.Homed || m.Purpose == spec.PurposeStandby {
				m.Phase, owners[s.Owner] = spec.PhaseWaiting, true
			}
			view.Migrations = append(view.Migrations, m)
			if c := s.Copies; m.Purpose == spec.PurposeStandby && c.Joiner() == c.Standby && !c.Has(c.Second) {
				if m.To, m.Note = names[c.Second], "the standby on node "+string(m.To)+" is built first"; m.To != "" {
					view.Migrations = append(view.Migrations, m)
				}
			}
		}
	}
	joins, silent := a.collectProgress(ctx, owners)
	for i := range view.Migrations {
		m := &view.Migrations[i]
		place := replication.Place{Type: m.Type, Shard: m.Shard}
		if p, runs := joins[place]; runs && m.Phase == spec.PhaseWaiting {
			showProgress(m, p)
		}
		delete(joins, place) // a shard builds one replica at a time
	}
	view.Silent = silent
	return view, nil
}

func showProgress(m *spec.MigrationView, p replica.Progress) {
	m.Bytes, m.Total, m.Rate = uint64(p.Bytes), uint64(p.Total), uint64(max(p.Rate, 0))
	if p.Left != nil {
		m.SecondsLeft = new(uint64(math.Ceil(p.Left.Seconds())))
	}
	if p.Outrun {
		m.Note = "writes outrun copying"
	}
	switch {
	case p.Stage < replication.Offered && p.Refuses != "":
		m.Note = "node " + string(m.From) + " cannot begin: " + p.Refuses
	case p.Stage < replication.Offered:
		m.Note = "node " + string(m.From) + " prepares it"
	case p.Stage < replication.Filling:
		m.Note = "node " + string(m.To) + " has yet to take it"
	case p.Stage > replication.Filling:
		m.Phase = spec.PhaseCatchingUp
	case p.Paused != "":
		m.Phase, m.Note = spec.PhasePaused, p.Paused
	default:
		m.Phase = spec.PhaseCopying
	}
}

// collectProgress asks the owners for the progress of the replicas that they are building.
func (a *migrationAPI) collectProgress(ctx context.Context, owners map[sharding.Member]bool) (
	joins map[replication.Place]replica.Progress, silent []sharding.NodeID,
) {
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	joins = map[replication.Place]replica.Progress{}
	for m := range owners {
		wg.Go(func() {
			var its []replica.Progress
			err := a.calls.Query(ctx, m, callProgress, nil, &its)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent = append(silent, m.Node)
			}
			for _, p := range its {
				joins[p.Place] = p
			}
		})
	}
	wg.Wait()
	slices.Sort(silent)
	return joins, silent
}

func (a *migrationAPI) serveProgress(context.Context, transport.Peer, []byte) ([]byte, error) {
	if a.replicas == nil {
		return cbor.Marshal(nil)
	}
	return cbor.Marshal(a.replicas.Joins())
}
