package coordinator

import (
	"slices"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// hosts returns those of the living that host a type and do not drain.
func (m *Machine) hosts(t *typeState, living []sharding.Member) []sharding.Member {
	var out []sharding.Member
	for _, who := range living {
		if m.state.fit(t, who) {
			out = append(out, who)
		}
	}
	return m.heard(t, out)
}

// candidates returns the hosts that may get shards of a type: the healthiest ones. The others are still fit, so they
// get the shards of which they have the last replica.
func (m *Machine) candidates(t *typeState, living []sharding.Member) (out []sharding.Member) {
	least := ^healthy
	for _, who := range m.hosts(t, living) {
		if grade := m.severityOf(t, who); grade < least {
			least, out = grade, append(out[:0], who)
		} else if grade == least {
			out = append(out, who)
		}
	}
	return unlessAll(out, func(who sharding.Member) bool { return m.onProbation(t, who) })
}

// severityOf includes a full or faulty store before cluster version 8, when only the leader knows of it.
func (m *Machine) severityOf(t *typeState, who sharding.Member) (grade severity) {
	if !m.cfg.Off.Health.Candidates {
		grade = m.state.severityAt(t, m.state.lookup[who])
	}
	if t.keepsState() && m.refuses(who) {
		grade |= unwritable
	}
	return grade
}

// onProbation reports whether a host must not join the present candidates yet. It takes a condition to remove a
// candidate, but a symptom is enough to keep a new one out.
func (m *Machine) onProbation(t *typeState, who sharding.Member) bool {
	r := m.run(t)
	return len(r.candidates) > 0 && !m.isCandidate(r, who) &&
		(m.health.Unproven(who, t.name) || severityFor(t, m.health.Symptoms(who, 0)) != healthy)
}

// replicaHosts returns the hosts that may get standbys. A standby needs no service.
func (m *Machine) replicaHosts(t *typeState, living []sharding.Member) []sharding.Member {
	return unlessAll(m.hosts(t, living), m.refuses)
}

// unlessAll returns a list without its unwanted elements, or the whole list if all are unwanted.
func unlessAll[T any](list []T, unwanted func(T) bool) []T {
	if rest := slices.DeleteFunc(slices.Clone(list), unwanted); len(rest) > 0 {
		return rest
	}
	return list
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
		var hosts []sharding.Member
		if len(now) > 0 {
			hosts = m.replicaHosts(t, live)
		}
		if !slices.Equal(hosts, r.replicaHosts) {
			r.replicaHosts, r.ring, r.copying.standbys.all = hosts, nil, true
		}
		m.gathering = m.gathering || slices.ContainsFunc(live, func(who sharding.Member) bool {
			return m.onProbation(t, who) && m.severityOf(t, who) <= m.severityOf(t, r.candidates[0])
		})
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
