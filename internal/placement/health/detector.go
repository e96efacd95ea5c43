package health

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	staleAfter  = 3 * time.Second // a report
	forgetAfter = 5 * time.Minute // a process of which nothing is heard

	// A symptom becomes a condition after so long.
	confirmNetwork = 1500 * time.Millisecond
	confirmOther   = 3 * time.Second

	// A condition outlasts its symptom by minHold. A relapse within relapseWithin of its end doubles that time.
	minHold       = 10 * time.Second
	maxHold       = 160 * time.Second
	relapseWithin = 30 * time.Second
)

// Detector is the leader's judge, for one term.
type Detector struct {
	off   Mutations
	now   sharding.Instant
	began sharding.Instant // the first evaluation

	self    *node
	nodes   map[sharding.Member]*node
	members []*node // the registered ones, as of the last Evaluate

	suspects int // among members

	sharedAt map[subject]sharding.Instant // when a dependency last failed on all nodes
	late     bool                         // see Yields
	yielding sharding.Instant             // since when another node would be a better leader; 0: none would
	yieldAt  sharding.Instant             // leadership is not offered again before
	yieldGap time.Duration                // between the last offer and yieldAt
	offered  int                          // unless there are more successors than these
	quiet    sharding.Instant             // until then a transfer is under way, and no network condition begins
}

// node is what the Detector knows of one process.
type node struct {
	member     sharding.Member
	registered bool
	mentioned  sharding.Instant
	running    sharding.Instant // the last time at which it is known to have run

	report     *protocol.HealthReport
	reportedAt sharding.Instant
	links      []observation
	failing    map[subject]sharding.Instant // dependencies, and since when

	edges   []edge
	doubted sharding.Instant // when the latest unexplained trouble with its links began; 0: there is none
	cases   []*record
	suspect bool

	reachesMajority bool // of the Raft servers; up to date while the leader has a bad link
}

// subject is what a condition is about. A bad link changes between silence and loss, so both are one subject.
type subject struct {
	fault protocol.Fault
	typ   sharding.TypeName
}

var network = subject{fault: protocol.FaultPartition}

func subjectOf(c protocol.Condition) subject {
	if c.Fault.OfNetwork() {
		return network
	}
	return subject{c.Fault, c.Type}
}

// record follows one subject on one node.
type record struct {
	condition protocol.Condition
	confirmed bool
	seen      bool             // by the current evaluation
	since     sharding.Instant // the symptom has lasted; 0: there is none
	clear     sharding.Instant // since when the node has reported without the symptom
	sameAt    sharding.Instant // when the symptom last was as bad as the condition
	hold      time.Duration
	ended     sharding.Instant
}

// NewDetector returns the Detector of a new leader.
func NewDetector(self sharding.Member, off Mutations) *Detector {
	d := &Detector{off: off, nodes: map[sharding.Member]*node{}, sharedAt: map[subject]sharding.Instant{}}
	d.self = d.node(self)
	return d
}

func (d *Detector) node(m sharding.Member) *node {
	n := d.nodes[m]
	if n == nil {
		n = &node{member: m}
		d.nodes[m] = n
	}
	n.mentioned = d.now
	return n
}

func (n *node) record(s subject) *record {
	if i := slices.IndexFunc(n.cases, func(r *record) bool { return subjectOf(r.condition) == s }); i >= 0 {
		return n.cases[i]
	}
	return nil
}

func (n *node) confirmed(s subject) bool {
	r := n.record(s)
	return r != nil && r.confirmed
}

func (d *Detector) fresh(n *node) bool {
	return n.report != nil && d.now.Sub(n.reportedAt) < staleAfter
}

// Adopt takes over the conditions that an earlier leader has committed.
func (d *Detector) Adopt(now sharding.Instant, m sharding.Member, conditions protocol.Conditions) {
	d.now = now
	n := d.node(m)
	for _, c := range conditions {
		if c.Fault == protocol.FaultUnresponsive {
			n.suspect, d.suspects = true, d.suspects+1
			continue
		}
		n.cases = append(n.cases, &record{condition: c, confirmed: true, clear: now, sameAt: now, hold: minHold})
	}
}

// Observe takes a report, and keeps it. It is urgent if a link has gone down or come back.
func (d *Detector) Observe(now sharding.Instant, from sharding.Member, r *protocol.HealthReport) (urgent bool) {
	d.now = now
	n := d.node(from)
	urgent = d.observeLinks(n, r.Links)
	d.observeDependencies(n, r.Dependencies)
	n.report, n.reportedAt, n.running = r, now, now
	return urgent
}

// Evaluate updates the conditions. members are those that are registered, in a fixed order.
func (d *Detector) Evaluate(now sharding.Instant, members []sharding.Member) {
	d.now, d.members, d.self.running = now, d.members[:0], now
	d.began = cmp.Or(d.began, now)
	for m, n := range d.nodes { // unordered: each is reset alone
		n.registered, n.edges, n.doubted = false, n.edges[:0], 0
		if n != d.self && now.Sub(n.mentioned) > forgetAfter {
			delete(d.nodes, m)
		}
		for _, r := range n.cases {
			if r.seen = false; !d.fresh(n) {
				r.clear = now
			}
		}
	}
	for _, m := range members {
		n := d.node(m)
		n.registered, d.members = true, append(d.members, n)
	}
	d.judgeSuspects()
	d.judgeNetwork()
	d.judgeDisks()
	d.judgeClocks()
	d.judgeDependencies()
	d.recover()
}

// symptom records that a node has a fault now.
func (d *Detector) symptom(n *node, c protocol.Condition, confirmAfter time.Duration) {
	r := n.record(subjectOf(c))
	if r == nil {
		r = &record{}
		n.cases = append(n.cases, r)
	}
	if r.since == 0 {
		r.since = d.now
	}
	r.seen, r.clear = true, d.now
	// Each change is a log entry, so a condition keeps its message, unless its kind changes.
	extent := func(c protocol.Condition) int {
		return count(c.Fault == protocol.FaultPartition) + count(c.FromLeader) + count(c.OfLog)
	}
	if extent(c) == extent(r.condition) {
		r.sameAt = d.now
	}
	if !r.confirmed || extent(c) > extent(r.condition) || d.now.Sub(r.sameAt) > r.hold {
		r.condition, r.sameAt = c, d.now
	}
	if !r.confirmed && d.now.Sub(r.since) >= confirmAfter {
		if d.now.Sub(r.ended) > relapseWithin {
			r.hold = 0
		}
		r.confirmed, r.hold = true, min(max(2*r.hold, minHold), maxHold)
	}
}

// recover ends the conditions whose symptoms are gone. It does not wait if most nodes are unhealthy, because the
// cluster needs those that work. Nor does it for a disk fault, where the node applies the hysteresis.
func (d *Detector) recover() {
	unhealthy := 0
	for _, n := range d.members {
		if slices.ContainsFunc(n.cases, func(r *record) bool {
			return r.confirmed && r.condition.Fault != protocol.FaultDisk
		}) {
			unhealthy++
		}
	}
	for _, n := range d.members {
		n.cases = slices.DeleteFunc(n.cases, func(r *record) bool {
			if r.seen {
				return false
			}
			hold := r.hold
			switch {
			case r.condition.Fault == protocol.FaultDisk, d.off.Hysteresis:
				hold = 0
			case 2*unhealthy > len(d.members):
				hold = staleAfter
			}
			if r.since = 0; r.confirmed && d.now.Sub(r.clear) > hold {
				r.confirmed, r.ended = false, d.now
			}
			return !r.confirmed && (r.ended == 0 || d.now.Sub(r.ended) > relapseWithin)
		})
	}
}

func (d *Detector) casesOf(m sharding.Member) []*record {
	if n := d.nodes[m]; n != nil {
		return n.cases
	}
	return nil
}

// Conditions returns those that a member should have. They survive the expiry of its lease.
func (d *Detector) Conditions(m sharding.Member) (conditions protocol.Conditions) {
	for _, r := range d.casesOf(m) {
		if r.confirmed {
			conditions = append(conditions, r.condition)
		}
	}
	return conditions
}

// Symptoms returns the faults that a member has shown without interruption for some time, confirmed or not.
func (d *Detector) Symptoms(m sharding.Member, lasted time.Duration) (symptoms protocol.Conditions) {
	for _, r := range d.casesOf(m) {
		if r.seen && d.now.Sub(r.since) >= lasted {
			symptoms = append(symptoms, r.condition)
		}
	}
	return symptoms
}
