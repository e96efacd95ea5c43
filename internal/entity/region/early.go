package region

import (
	"github.com/droverhq/drover/internal/entity/ordering"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A node can be given a child before its map shows the doubling, for example when it restarts with the initial count in
// its configuration. Messages and notices for shards that it does not know yet wait in one queue, under the same limits
// as those that are ahead of the map, and arrive again when the map has come.

// mayBeForChild reports whether further doublings would assign a message's entity to its shard.
func (s *splits) mayBeForChild(d *protocol.Deliver) bool {
	return uint32(d.Shard) < sharding.MaxShards && d.Sender != s.cfg.Self && s.layout.Child(d.Shard).Takes(d.Entity)
}

func (r *Region) pushEarly(m ordering.Message) {
	admitted := r.buffers.admit(&r.early, &m, true)
	if admitted {
		m.At = r.now
		r.early.ahead = append(r.early.ahead, aheadMessage{Message: m})
	} else if m.Deliver != nil {
		r.out.reject(&r.early, m.Deliver, DeadBufferFull)
	}
}

func shardOf(m *ordering.Message) sharding.ShardID {
	if m.Deliver != nil {
		return m.Deliver.Shard
	}
	return m.Notice.Shard
}

// releaseEarly follows a change of the map.
func (r *Region) releaseEarly() {
	isKnown := func(m *ordering.Message) bool { return r.shard(shardOf(m)) != nil }
	for _, m := range r.buffers.takeAhead(&r.early, isKnown) {
		if sh := r.shard(shardOf(&m)); m.Deliver != nil {
			r.receive(sh, m)
		} else {
			r.receiveNotice(sh, m.From, m.Notice)
		}
	}
}

func (r *Region) expireEarly() {
	for _, m := range r.buffers.takeAhead(&r.early, r.hasExpiredAhead) {
		if m.Deliver != nil {
			r.out.reject(&r.early, m.Deliver, r.expiryReason(r.isOverdue(m.Deadline)))
		}
	}
}
