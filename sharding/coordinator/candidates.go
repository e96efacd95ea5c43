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
	return m.heard(t, out)
}

// watchCandidates compares each type's candidates with those of the last look. A change asks for homes and for
// a pass at once. Time alone changes who is living, so that most looks end there, however many types there are.
func (m *Machine) watchCandidates() {
	live := m.living()
	if !m.changed && !m.gathering && slices.Equal(live, m.live) {
		return
	}
	m.changed, m.gathering, m.live = false, false, live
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
