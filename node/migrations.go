package node

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/httpapi"
	"github.com/droverhq/drover/internal/replica"
	"github.com/droverhq/drover/internal/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/copies"
	"github.com/droverhq/drover/sharding/protocol"
)

// storeNames has the nodes of the stores that are there.
type storeNames map[sharding.Incarnation]sharding.NodeID

func (n *Node) storeNames() storeNames {
	names := storeNames{}
	for _, m := range n.peers.Registered() {
		names[m.Info.Store] = m.Member.Node
	}
	delete(names, sharding.Incarnation{})
	return names
}

// standby names the node that would take a shard over: its standby, or the copy that stands in until that is made.
func (names storeNames) standby(s *protocol.ShardRecord) sharding.NodeID {
	switch c := s.Copies; {
	case c == nil || c.Standby.IsZero():
	case c.Has(c.Standby):
		return names[c.Standby]
	default:
		for _, store := range c.Set {
			if names[store] != s.Owner.Node {
				return names[store]
			}
		}
	}
	return ""
}

// soleCopies counts the shards of this node whose state no other member has.
func (n *Node) soleCopies() (count int) {
	names := n.storeNames()
	isElsewhere := func(store sharding.Incarnation) bool { return names[store] != "" && names[store] != n.self.Node }
	for _, t := range n.cfg.Types {
		if persistenceOf(t, n.kinds[t.Entity]) != protocol.PersistEmbedded {
			continue
		}
		shards, _ := n.data.Records(sharding.TypeName(t.Name))
		for s := range homes(shards) {
			if s.Owner == n.self && (s.Copies == nil || !slices.ContainsFunc(s.Copies.Set, isElsewhere)) {
				count++
			}
		}
	}
	return count
}

// Migrations implements httpapi.Migrator. The map says which there are, and the owners how far they have come.
func (a api) Migrations(ctx context.Context) (view httpapi.MigrationsView, _ error) {
	names, owners := a.n.storeNames(), map[sharding.Member]bool{}
	for _, t := range a.n.data.Types() {
		shards, _ := a.n.data.Records(t)
		for s := range homes(shards) {
			m := httpapi.MigrationView{
				Type: t, Shard: s.Shard, From: s.Owner.Node, To: s.Target.Node,
				Purpose: httpapi.PurposeMove, Phase: httpapi.PhaseSwitching,
			}
			if m.To == "" {
				m.To, m.Purpose = names[s.Copies.Joiner()], httpapi.PurposeStandby
			}
			if m.To == "" {
				continue
			}
			if s.State == protocol.Homed || m.Purpose == httpapi.PurposeStandby {
				m.Phase, owners[s.Owner] = httpapi.PhaseWaiting, true
			}
			view.Migrations = append(view.Migrations, m)
		}
	}
	joins, silent := a.n.joinsOf(ctx, owners)
	for i := range view.Migrations {
		m := &view.Migrations[i]
		if p, runs := joins[copies.Place{Type: m.Type, Shard: m.Shard}]; runs && m.Phase == httpapi.PhaseWaiting {
			showProgress(m, p)
		}
	}
	view.Silent = silent
	return view, nil
}

func showProgress(m *httpapi.MigrationView, p replica.Progress) {
	m.Bytes, m.Total, m.Rate = uint64(p.Bytes), uint64(p.Total), uint64(max(p.Rate, 0))
	if p.Left != nil {
		m.SecondsLeft = new(uint64(math.Ceil(p.Left.Seconds())))
	}
	if p.Outrun {
		m.Note = "writes outrun copying"
	}
	switch {
	case p.Stage < copies.Offered && p.Refuses != "":
		m.Note = "node " + string(m.From) + " cannot begin: " + p.Refuses
	case p.Stage < copies.Offered:
		m.Note = "node " + string(m.From) + " prepares it"
	case p.Stage < copies.Filling:
		m.Note = "node " + string(m.To) + " has yet to take it"
	case p.Stage > copies.Filling:
		m.Phase = httpapi.PhaseCatchingUp
	case p.Paused != "":
		m.Phase, m.Note = httpapi.PhasePaused, p.Paused
	default:
		m.Phase = httpapi.PhaseCopying
	}
}

// joinsOf asks owners for the copies that they make.
func (n *Node) joinsOf(ctx context.Context, owners map[sharding.Member]bool) (
	joins map[copies.Place]replica.Progress, silent []sharding.NodeID,
) {
	ctx, cancel := context.WithTimeout(ctx, statsPatience)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	joins = map[copies.Place]replica.Progress{}
	for m := range owners {
		wg.Go(func() {
			var its []replica.Progress
			body, err := n.callMember(ctx, m, callJoins, nil)
			mu.Lock()
			defer mu.Unlock()
			if err != nil || callDecoding.Unmarshal(body, &its) != nil {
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

func (n *Node) serveJoins(context.Context, transport.Peer, []byte) ([]byte, error) {
	if n.copies == nil {
		return cbor.Marshal(nil)
	}
	return cbor.Marshal(n.copies.Joins())
}

// collectCopies gives the metrics of the copies of this node's shards.
func (n *Node) collectCopies(count func(string, uint64, ...string), gauge func(string, float64, ...string)) {
	if n.copies == nil {
		return
	}
	var left int64
	for _, p := range n.copies.Joins() {
		left += p.Total - p.Bytes
	}
	count("drover_migration_bytes_total", uint64(n.copies.Sent()))
	gauge("drover_migration_bytes_left", float64(left))
	names := n.storeNames()
	for _, t := range n.cfg.Types {
		shards, _ := n.data.Records(sharding.TypeName(t.Name))
		var joining, alone, waiting float64
		for s := range homes(shards) {
			if s.Owner == n.self && !s.Copies.Joiner().IsZero() {
				joining++
			}
			if s.Owner == n.self && t.Standby > 0 && names.standby(s) == "" {
				alone++
			}
			if s.State == protocol.Waiting {
				waiting++
			}
		}
		gauge("drover_migrations", joining, t.Name)
		gauge("drover_shards_waiting", waiting, t.Name)
		gauge("drover_shards_without_standby", alone, t.Name)
	}
}
