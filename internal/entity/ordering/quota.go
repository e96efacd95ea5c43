package ordering

import (
	"iter"
	"time"

	"github.com/droverhq/drover/sharding"
)

// The limits of a Quota. Known senders may have a window in every shard.
const (
	MaxUnknown            = 1 << 16 // windows of unknown senders
	MaxUnknownPerReporter = 1 << 12 // of those, for one peer; a handoff writes them to the log
	MaxRanges             = 1 << 16 // settled ranges
	MaxRangesPerWindow    = 1 << 10
)

// Retention is how long a node remembers unknown senders, members that are gone, and successors.
const Retention = time.Minute

// unknownPeers is the reporter for all unknown peers that report other senders. No node can have its name.
var unknownPeers = sharding.Member{Node: "peers outside the map"}

// Quota bounds the windows of all shards of one type on one node. A sender is unknown if the shard map does not have
// it: it may be new, long dead, or made up. Its windows are charged to their reporter, the peer that first named it.
type Quota struct {
	self      sharding.Member
	isKnown   func(sharding.Member) bool
	receivers iter.Seq[*Receiver]

	unknown   map[sharding.Member]sharding.Instant // senders, and when each was first named
	charged   map[sharding.Member]int              // windows by reporter
	windows   int                                  // the sum of charged
	ranges    int                                  // settled, in all windows
	overflows uint64
}

// Usage is how much of a Quota is taken.
type Usage struct {
	Senders, Reporters, Windows int // of unknown senders
	Ranges                      int
	Overflows                   uint64 // ranges that were not recorded, ever
}

// NewQuota returns the quota of the node self, which isKnown must accept. receivers yields those of all shards.
func NewQuota(self sharding.Member, isKnown func(sharding.Member) bool, receivers iter.Seq[*Receiver]) *Quota {
	return &Quota{
		self: self, isKnown: isKnown, receivers: receivers,
		unknown: map[sharding.Member]sharding.Instant{}, charged: map[sharding.Member]int{},
	}
}

// Usage returns the present usage.
func (q *Quota) Usage() Usage {
	return Usage{len(q.unknown), len(q.charged), q.windows, q.ranges, q.overflows}
}

// Window returns the window of a sender that reporter has named, and adds it if necessary. It returns nil if that would
// exceed the quota.
func (q *Quota) Window(r *Receiver, sender, reporter sharding.Member, now sharding.Instant) *Window {
	if r.recent == nil || r.recent.sender != sender {
		r.recent = r.windows[sender]
		if r.recent == nil {
			r.recent = q.add(r, sender, reporter, now)
		}
	}
	return r.recent
}

func (q *Quota) add(r *Receiver, sender, reporter sharding.Member, now sharding.Instant) *Window {
	w := &Window{sender: sender, quota: q}
	if !q.isKnown(sender) {
		if sender != reporter && !q.isKnown(reporter) {
			reporter = unknownPeers
		}
		if q.windows >= MaxUnknown || q.charged[reporter] >= MaxUnknownPerReporter {
			return nil
		}
		if _, named := q.unknown[sender]; !named {
			q.unknown[sender] = now
		}
		w.reporter = reporter
		q.windows++
		q.charged[reporter]++
	}
	if r.windows == nil {
		r.windows = map[sharding.Member]*Window{}
	}
	r.windows[sender] = w
	return w
}

func (q *Quota) refund(w *Window) {
	if w.reporter.IsZero() {
		return
	}
	q.windows--
	q.charged[w.reporter]--
	if q.charged[w.reporter] == 0 {
		delete(q.charged, w.reporter)
	}
	w.reporter = sharding.Member{}
}

// MemberCame refunds the windows of a sender that has become known.
func (q *Quota) MemberCame(m sharding.Member) {
	if _, unknown := q.unknown[m]; !unknown {
		return
	}
	delete(q.unknown, m)
	for r := range q.receivers {
		if w := r.windows[m]; w != nil {
			q.refund(w)
		}
	}
}

// Forget deletes the windows of some members that are gone, and of senders that have been unknown for Retention, unless
// they hold messages.
func (q *Quota) Forget(gone []sharding.Member, now sharding.Instant) {
	stillHeld := map[sharding.Member]bool{} // has an entry for each sender to forget
	for _, m := range gone {
		stillHeld[m] = false
	}
	for m, at := range q.unknown { // unordered: fills a set
		if now >= at.Add(Retention) {
			stillHeld[m] = false
		}
	}
	if len(stillHeld) == 0 {
		return
	}
	for r := range q.receivers {
		for m, w := range r.windows { // unordered: each is judged alone
			if _, due := stillHeld[m]; due && len(w.held) > 0 {
				stillHeld[m] = true
			} else if due {
				r.delete(w)
			}
		}
	}
	for m, held := range stillHeld { // unordered: likewise
		if !held {
			delete(q.unknown, m)
		}
	}
}
