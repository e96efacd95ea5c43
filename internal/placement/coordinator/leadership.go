package coordinator

import (
	"time"

	"github.com/droverhq/drover/internal/placement/health"
	"github.com/droverhq/drover/internal/placement/lease"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// leadership is all that belongs to one term as the leader. Machine.reset replaces it whole, so no field outlasts it.
type leadership struct {
	elected bool               // raft says that this server leads
	active  bool               // and the barrier has passed: it may act (I5)
	pending map[uint64]pending // entries on their way through the log, by command number
	edits   *editQueue         // nil before the first edit of names

	outdated bool // the barrier has passed, but the cluster version is too old to act under: see outdated.go

	// Members:
	peers   map[sharding.Member]*peer
	hinted  map[sharding.Member]sharding.Instant // when each was last told who leads
	callAt  sharding.Instant                     // when to call those again that Serf sees up and have not registered
	health  *health.Detector
	judgeAt sharding.Instant // a tick does not evaluate health before
	rounds  rounds           // of workers

	// Leases:
	leases     *lease.Ledger
	short      shortLeases
	granting   bool             // one GrantLeases is in flight
	renewing   bool             // some renewal waits for the next one
	expiring   int              // shards of the members whose expiry is on its way into the log
	overdue    bool             // more leases have expired than those
	settled    sharding.Instant // leases under a longer TTL than the present one have expired after this
	shortening bool             // a SettleTTL is in flight

	// Candidates:
	live      []sharding.Member // at the last scan
	refusing  []sharding.Member // those of live whose store takes no new data
	joined    bool              // another scan is due
	watchAt   sharding.Instant  // but not before this
	changed   bool              // registrations or drains have changed
	gathering bool              // time alone may change the candidates

	// Stores:
	offers    map[sharding.Incarnation]offer            // by store
	heardAt   map[sharding.Incarnation]sharding.Instant // by store: the last health report of its node
	emptyAt   sharding.Instant                          // when a node last joined with an empty store
	replaceAt sharding.Instant                          // when to scan for replaced stores
	evicting  bool                                      // an EvictStore is in flight

	// Types and shards:
	schedulers scheduler.Group
	runs       map[sharding.TypeName]*run
	turn       int               // the index of the type that comes first
	resume     *metadata.Type    // the first type for which the last step had no time
	starts     []*starts         // by slot
	starting   bool              // some member may have starts
	published  sharding.Revision // all members have been sent this revision, or wait for the draft
	draft      *draft
}

// reset ends a term of leadership, if there is one.
func (m *Machine) reset() {
	m.endRounds()
	m.loads.NewTerm()
	m.leadership = leadership{
		pending:    map[uint64]pending{},
		peers:      map[sharding.Member]*peer{},
		hinted:     map[sharding.Member]sharding.Instant{},
		health:     health.NewDetector(m.cfg.Self, m.cfg.Off.Health),
		leases:     lease.NewLedger(0, m.cfg.Off.Lease),
		changed:    true,
		offers:     map[sharding.Incarnation]offer{},
		heardAt:    map[sharding.Incarnation]sharding.Instant{},
		schedulers: scheduler.Group{Config: m.schedulers.Config},
		runs:       map[sharding.TypeName]*run{},
	}
	m.schedulers.Reset()
}

// lead begins acting: everything committed before has been applied.
func (m *Machine) lead() {
	m.active = true
	floor := m.at
	if !m.cfg.Off.LeaseMargin {
		// Where the TTL was raised and nothing granted since, members renew at the pace of the new one.
		ttl := max(m.state.LongestTTL(), m.state.Settings().LeaseTTL)
		floor = m.at.Add(withMargin(time.Duration(ttl) * time.Millisecond))
	}
	m.leases, m.settled = lease.NewLedger(floor, m.cfg.Off.Lease), floor
	for _, n := range m.state.Slots() {
		// Known to the log: it settled under an earlier leader, and may hold a lease until floor.
		m.peers[m.state.MemberAt(n)] = &peer{known: true, before: true}
		m.health.Adopt(m.at, m.state.MemberAt(n), m.state.ConditionsAt(n))
	}
	live := m.living()
	for _, t := range m.state.AllTypes() {
		r := m.run(t)
		m.loads.Recall(m.at, t)
		handed := t.HandedOver()
		for i := range t.NumShards() {
			atRest := t.State(i) == protocol.Homed && t.Target(i) == 0 && !handed.Has(i) ||
				t.State(i) == protocol.Unassigned && (t.Epoch(i) == 0 || t.StoreOf(i) != 0)
			if !atRest || t.HasPreferred(i) {
				m.reconcile(r, t, i, true)
			}
		}
		m.charge(int(t.NumShards()), costOfScan)
		r.scheduler.Start(m.livingFor(t, live))
		m.prepareWithShadow(t)
	}
	if m.state.Created() {
		m.do(Broadcast{Message: announcement(m.state, m.term)})
		for _, n := range m.state.Slots() { // whom Serf may not know as up yet: they have shards to keep (I16)
			m.send(m.state.MemberAt(n), announcement(m.state, m.term))
		}
	}
}
