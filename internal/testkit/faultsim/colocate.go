package faultsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
)

// With Options.colocated, which needs Options.rules, the users have shard keys and follow the carts. An operator
// removes and sets that rule between the faults. I33 judges every move, so following never breaks require. In the end
// each follower must be with its leading shard, unless that node may not have it (I34).
//
// Only the users can have embedded state. In such a run they have keys, and their rule is not in force.

// reunionBound is how long followers may take after the last move of a run, which may have left them a backoff.
const reunionBound = time.Minute

func (w *world) useShardKeys() {
	carts, users := w.types[0], w.types[1]
	users.separator = ":"
	for n, id := range users.entities {
		users.entities[n] = fmt.Sprintf("%s:%s", carts.entities[n*2/3], id)
	}
	if w.opts.Keep {
		return
	}
	if !w.opts.reshard {
		carts.shards = 3
	}
	users.shards = carts.shards << w.rng.IntN(2)
	users.most = carts.most
}

// fileColocation puts the rule into a registration, and gives the carts the persistence of the users if it can.
func (w *world) fileColocation(g *protocol.RegionInfo) {
	switch {
	case !w.opts.colocated:
	case g.Type == w.types[1].name:
		g.ColocateWith = w.types[0].name
	case w.shares() != "":
		g.Persistence = "postgres"
	}
}

func (w *world) planColocation() {
	for range w.rng.IntN(3) {
		w.schedule(int64(faultsFrom+w.upTo(faultsTill-faultsFrom)), nil, func() {
			w.logf("FAULT", nil, "the users stop following for a while")
			w.setRule(w.types[1].name, protocol.RuleColocate)
			w.soon(w.upTo(3*time.Second), func() {
				w.setRule(w.types[1].name, protocol.RuleColocate, string(w.types[0].name))
			})
		})
	}
}

// awaitsReunion reports whether the run has to go on, because a follower is apart that need not be.
func (w *world) awaitsReunion() bool {
	p := w.leaderProc()
	if !w.opts.colocated || p == nil {
		return false
	}
	why := w.apart(p.machine)
	if w.rules.reunionBy == 0 {
		w.rules.reunionBy = w.now + int64(reunionBound)
	}
	if why != "" && w.now > w.rules.reunionBy {
		w.fail("I34", "%s", why)
	}
	return why != ""
}

func (w *world) apart(m *coordinator.Machine) string {
	s, carts, users := m.State(), w.types[0], w.types[1]
	if c := s.Rules(users.name).Colocation; c.Leading == "" || c.Inactive != "" {
		return ""
	}
	nodes, leading := nodesUnder(s, users.name), s.Shards(carts.name)
	for i, r := range s.Shards(users.name) {
		with := leading[i%len(leading)].Owner
		n := nodes.named(with.Node)
		pinned := slices.ContainsFunc(s.Pins(users.name), func(p protocol.PinShard) bool { return p.Shard == r.Shard })
		if !r.Owner.IsZero() && r.Owner != with && n.sound && !n.forbidden && !pinned {
			return fmt.Sprintf("%s/%d is on %v, and its leading shard on %v: %+v", users.name, i, r.Owner, with,
				m.Obstacles(users.name, r.Shard))
		}
	}
	return ""
}
