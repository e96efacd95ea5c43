package coordinator

import (
	"slices"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// candidates gives those of the living that may get shards of a type: that host it and do not drain.
func (m *Machine) candidates(t *typeState, living []sharding.Member) []sharding.Member {
	var out []sharding.Member
	for _, who := range living {
		if m.state.fit(t, who) {
			out = append(out, who)
		}
	}
	return m.withRoom(t, m.heard(t, out))
}

// withRoom leaves out the nodes whose embedded store takes no new data, if the type needs that store. If that would
// leave nobody, all remain: a shard without an owner cannot even be read.
//
// Such a node is still fit. It keeps its shards, and gets those of which it has the last replica.
func (m *Machine) withRoom(t *typeState, candidates []sharding.Member) []sharding.Member {
	if !t.keepsState() || !slices.ContainsFunc(candidates, m.refuses) {
		return candidates
	}
	if out := slices.DeleteFunc(slices.Clone(candidates), m.refuses); len(out) > 0 {
		return out
	}
	return candidates
}

// refuses says that a member has reported a full or faulty store. The node applies the hysteresis, which thus survives
// an election. One that has not reported to this leader counts as healthy, or every election would move shards.
func (m *Machine) refuses(who sharding.Member) bool {
	p := m.peers[who]
	return p != nil && p.load != nil && p.load.State != nil && p.load.State.Refuses
}

// watchCandidates compares each type's candidates with those of the last look. A change asks for homes and for
// a pass at once. Time alone changes who is living, so that most looks end there, however many types there are.
func (m *Machine) watchCandidates() {
	live := m.living()
	var refusing []sharding.Member
	for _, who := range live {
		if m.refuses(who) {
			refusing = append(refusing, who)
		}
	}
	if !m.changed && !m.gathering && slices.Equal(live, m.live) && slices.Equal(refusing, m.refusing) {
		return
	}
	m.changed, m.gathering, m.live, m.refusing = false, false, live, refusing
	for _, t := range m.state.types {
		r := m.run(t)
		now := m.gather(r, t, m.candidates(t, live))
		if slices.Equal(now, r.candidates) {
			continue
		}
		r.candidates, r.look, r.copying.standbys.all = now, true, true
		r.passDue, r.moved, r.copying.regaining.next = protocol.CauseMembership, nil, 0
		for i := range r.wishes { // unordered: each gets the same
			w := r.wishes[i]
			w.notBefore = 0
			r.wishes[i] = w
		}
		r.wishDue = 0
	}
	m.eager()
}
