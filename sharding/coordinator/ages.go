package coordinator

import (
	"cmp"
	"time"

	"github.com/droverhq/drover/internal/cluster/metadata"
	"github.com/droverhq/drover/sharding"
)

// ages records when each shard got its owner. Every server derives it from the entries that it applies, so a new leader
// has it too. It is not in snapshots: a shard that was granted before the snapshot is at least as old as the snapshot,
// and its owner reports the true age if it has traffic.
type ages struct {
	restored int64 // State.now of the snapshot
	types    map[*metadata.Type][]granting
}

// granting is the time of a shard's last grant. The zero value is before the snapshot.
type granting struct {
	now int64            // as State.now
	at  sharding.Instant // when this server applied it
}

func (a *ages) of(t *metadata.Type) []granting {
	if a.types == nil {
		a.types = map[*metadata.Type][]granting{}
	}
	if a.types[t] == nil {
		a.types[t] = make([]granting, t.NumShards())
	}
	return a.types[t]
}

func (a *ages) since(g granting) int64 { return cmp.Or(g.now, a.restored) }

// age returns the seconds since a grant.
func (m *Machine) age(g granting) uint32 {
	return uint32(min(max(m.state.Now()-m.ages.since(g), 0)/1000, mostLoad))
}

// atLeastAsOld takes the age that a shard's owner reports, unless the report may be about an earlier grant.
func (m *Machine) atLeastAsOld(g *granting, seconds uint32) {
	since := max(m.state.Now(), m.wall) - 1000*int64(seconds)
	if seconds > 0 && since < m.ages.since(*g) && !m.grantedWithin(*g, carryFor) {
		g.now = since
	}
}

// grantedWithin says that this server applied the grant less than d ago.
func (m *Machine) grantedWithin(g granting, d time.Duration) bool {
	return g.at != 0 && m.at.Sub(g.at) < d
}

// followOwners notes the changes of owner that an entry has made.
func (m *Machine) followOwners(touched []TypeShard) {
	for _, ts := range touched {
		t, i := m.state.Type(ts.Type), uint32(ts.Shard)
		if t.GrantedAt(i) == m.state.Index() {
			m.ages.of(t)[i] = granting{now: m.state.Now(), at: m.at}
		}
		if loads := m.loads.types[t]; loads != nil {
			m.loads.recount(&loads.shards[i], t.Owner(i))
		}
	}
}
