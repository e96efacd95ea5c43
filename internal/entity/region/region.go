package region

import (
	"time"

	"github.com/droverhq/drover/internal/entity/ordering"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

const (
	defaultMaxMessages  = 100_000
	defaultMaxBytes     = 64 << 20
	defaultAskHomeEvery = 500 * time.Millisecond
	defaultHoldFor      = 5 * time.Second
	forgetAfter         = ordering.Retention // also bounds the wait for a newer map
)

// Region is one type on one node: a sender of this node's messages, the owner of some shards, and a former owner of
// others. One goroutine owns it. Errors and limits come out as commands; no input makes it panic.
type Region struct {
	cfg    Config
	now    sharding.Instant
	shards []shard
	early  shard // only its ahead is used: see early.go

	out     outbox
	buffers buffers
	quota   *ordering.Quota
	lease   lease
	peers   peers
	reports reports
	timers  timers
	splits  splits
	stats   Stats

	owned    int  // shards whose record names this node
	started  int  // shards that have been started and not ended
	routed   bool // some shard has a route; until then no stream concerns any
	ending   bool // RegionStopped has come
	forsaken bool // Forsaken has come
}

// Stats counts what a region did that no command shows.
type Stats struct {
	Late      uint64 // frames dropped because their number was not above the last one put into a mailbox
	Held      uint64 // messages that had to wait for forwarded ones
	HoldsCut  uint64 // holds that ended by HoldFor
	Effects   uint64 // effects dropped because their epoch was superseded
	Corrected uint64 // last numbers that another peer had overstated, until the sender itself showed it
	Unsettled uint64 // numbers that will not come, and for which there was no room to note it
}

// shard is what a region knows of one shard. doc.go shows its queues.
type shard struct {
	record  protocol.ShardRecord // the newest that is known
	shares  *shares              // nil: no message is buffered
	timerAt sharding.Instant     // when a tick is to visit it; 0: never

	// As a sender:
	sequence  ordering.Sequence
	remote    bool // a submitted message can go straight to the stream to the owner
	local     bool // a submitted message can go straight to its entity
	unsent    []Submitted
	wanted    bool             // a ShardRef waits for an owner
	askedAt   sharding.Instant // when GetShardHome was last sent; 0: it is not needed
	parentSeq uint64           // the last number given for the parent of a split, until the child has been told

	// As the owner or a former owner:
	ownership
	receiver    ordering.Receiver
	self        *ordering.Window // this node's window; set while local is
	forwarder   ordering.Forwarder
	ahead       []aheadMessage
	arrived     []ordering.Message
	effects     []effect
	closedDue   bool // the successor has yet to be told of senders whose streams have closed
	partitioned bool // a former owner is partitioned: see partition.go
}

// routable reports whether messages may be sent to the owner in the record. A fenced owner serves no more.
func (sh *shard) routable() bool {
	return !sh.record.Owner.IsZero() && (sh.record.State == protocol.Homed || sh.record.State == protocol.Moving)
}

// New makes the region of a type. It knows no owner yet.
func New(cfg Config) *Region {
	if cfg.Budget == nil {
		cfg.Budget = NewBudget(cfg.MaxMessages, cfg.MaxBytes)
	}
	if cfg.AskHomeEvery <= 0 {
		cfg.AskHomeEvery = defaultAskHomeEvery
	}
	if cfg.HoldFor <= 0 {
		cfg.HoldFor = defaultHoldFor
	}
	cfg.NumShards = max(cfg.NumShards, 1)
	r := &Region{cfg: cfg, shards: make([]shard, cfg.NumShards)}
	r.out.cfg, r.lease.cfg, r.splits.cfg, r.reports.out = &r.cfg, &r.cfg, &r.cfg, &r.out
	r.buffers.budget = cfg.Budget
	r.peers = newPeers(&r.cfg, &r.out)
	r.timers.waiting = map[sharding.ShardID]struct{}{}
	r.splits.layout = layout.NewLayout(cfg.NumShards, cfg.NumShards, cfg.KeySeparator, nil)
	r.quota = ordering.NewQuota(cfg.Self, r.peers.isKnown, func(yield func(*ordering.Receiver) bool) {
		for i := range r.shards {
			if !yield(&r.shards[i].receiver) {
				return
			}
		}
	})
	for i := range r.shards {
		r.shards[i].record.Shard = sharding.ShardID(i)
	}
	return r
}

// Step takes one event and returns what follows from it, in order.
func (r *Region) Step(at sharding.Instant, ev Event) []Command {
	r.begin(at, nil)
	switch ev := ev.(type) {
	case Submitted:
		r.submit(&ev)
	case Arrived:
		r.deliverArrived(ev.From, ev.Deliver)
	case EffectReady:
		r.effectReady(&ev)
	case Ticked:
		r.tick()
	case SenderMovedArrived:
		r.peers.heard(ev.From)
		if m := ev.Message; m.Seq > 0 {
			numbers := ordering.Range{From: m.From, To: m.Seq}
			r.noticeArrived(ev.From, r.out.notice(m.Shard, m.Epoch, ev.From, numbers, confirmed))
		}
	case SenderDoneArrived:
		r.peers.heard(ev.From)
		r.noticeArrived(ev.From, new(ev.Message))
	case SenderSplitArrived:
		r.peers.heard(ev.From)
		r.senderSplit(ev.From, ev.Message)
	case PeerClosed:
		r.peerClosed(ev.Peer)
	case PeerDown:
		r.peerDown(ev.Peer)
		r.peers.setUnreachable(ev.Peer, false)
	case PeerUnreachable:
		r.peerDown(ev.Peer)
		r.peers.setUnreachable(ev.Peer, true)
	case PeerUp:
		r.peers.setUnreachable(ev.Peer, false)
		r.peerUp(ev.Peer)
	case session.MemberCame:
		r.peers.add(ev.Member)
		r.quota.MemberCame(ev.Member)
	case session.MemberGone:
		r.memberGone(ev.Member)
	case session.PartitionChanged:
		r.peers.partitioned = ev.Members
		for i := range r.shards {
			r.shards[i].notePartition(ev.Members)
		}
	case session.MapChanged:
		r.mapChanged(ev)
		r.releaseEarly()
	case session.Covered:
		r.covered(ev)
	case ShortLeaseRenewed:
		r.shortLeaseRenewed()
	case session.Ordered:
		r.ordered(ev.Directive)
	case Returned:
		r.returned(ev)
	case ShardStopped:
		r.shardStopped(ev)
	case HomeWanted:
		if sh := r.shard(r.splits.layout.Serving(ev.Shard)); sh != nil {
			sh.wanted = !sh.routable()
			r.requestOwner(sh)
		}
	case session.LeaderReached:
		r.repeatReports()
	case session.RegionStopped:
		r.stopAll()
	case Forsaken:
		r.forsaken = true
		r.expireEarly()
		for _, id := range r.timers.shards() {
			r.expire(&r.shards[id])
		}
	}
	return r.finish()
}

// begin starts a step, whose commands are appended to out.
func (r *Region) begin(at sharding.Instant, out []Command) {
	r.out.commands, r.now = out, max(r.now, at)
	if r.now >= r.lease.until && !r.lease.expired {
		r.leaseExpired()
	}
}

// finish sends what a step has gathered, and returns its commands. Nothing is borrowed or reused after it.
func (r *Region) finish() []Command {
	if len(r.splits.awaiting)+len(r.splits.changed) > 0 {
		r.finishSplits()
	}
	r.reports.flush(r.now, r.ending && r.started > 0)
	if p := &r.reports; p.ownedChanged &&
		(r.cfg.NumShards <= fewShards || r.started == 0 || r.now >= p.ownedAt.Add(scanInterval(r.cfg.NumShards))) {
		p.ownedChanged, p.ownedAt = false, r.now
		r.out.emit(OwnedChanged{Shards: r.Owned()})
	}
	commands := r.out.commands
	r.out.commands, r.out.reusable, r.buffers.borrowed = nil, nil, nil
	return commands
}

// With more than fewShards, work that scans all shards is done at most every manyEvery, because they start and stop by
// the thousand, one in each step.
const (
	fewShards = 256
	manyEvery = 50 * time.Millisecond
)

// scanInterval returns manyEvery, or more for so many shards that scans would be much of the region's work.
func scanInterval(shards uint32) time.Duration {
	const perShard = 4 * time.Microsecond
	return max(manyEvery, time.Duration(shards)*perShard)
}

func (r *Region) shard(id sharding.ShardID) *shard {
	if uint32(id) >= r.cfg.NumShards {
		return nil
	}
	return &r.shards[id]
}

// Owned gives the shards that have been started and not ended, by number.
func (r *Region) Owned() []protocol.ShardEpoch {
	if r.started == 0 {
		return nil
	}
	owned := make([]protocol.ShardEpoch, 0, r.started)
	for i := range r.shards {
		if sh := &r.shards[i]; sh.started {
			owned = append(owned, sh.generation())
		}
	}
	return owned
}

// Home gives the newest record of a shard that this region knows; Epoch 0: none.
func (r *Region) Home(id sharding.ShardID) protocol.ShardRecord {
	if sh := r.shard(id); sh != nil {
		return sh.record
	}
	return protocol.ShardRecord{Shard: id}
}

// Buffered gives the messages and bytes in the region's buffers; never more than its Budget has given (I14).
func (r *Region) Buffered() (messages, bytes int) { return r.buffers.messages, r.buffers.bytes }

// Stats gives the counters.
func (r *Region) Stats() Stats {
	stats := r.stats
	stats.Unsettled = r.quota.Usage().Overflows
	return stats
}
