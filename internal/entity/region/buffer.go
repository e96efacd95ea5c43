package region

import (
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/entity/ordering"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// buffers accounts for all messages and replies that wait in a region (I14). The queues themselves are in the shards.
type buffers struct {
	budget          Budget
	messages, bytes int
	borrowed        *protocol.Deliver // the argument of Arrive, which its caller will overwrite
}

// admit reserves capacity for a message or notice that is about to wait, and reports whether there was any. It replaces
// a borrowed message by a copy, so every queue must take its messages through here.
func (b *buffers) admit(sh *shard, m *ordering.Message, ahead bool) bool {
	c := chargeOf(m.Deliver)
	taken := b.isWithinShares(sh, c) && b.budget.Take(c.bytes, ahead)
	if !taken {
		return false
	}
	if m.Deliver != nil && m.Deliver == b.borrowed {
		c.entity = strings.Clone(c.entity) // the shares keep it too
		m.Deliver = new(*m.Deliver)
		m.Deliver.Entity = c.entity
	}
	b.add(sh, c)
	return true
}

// reserve takes capacity, unless the buffers are full, or the share of the entity or the shard is.
func (b *buffers) reserve(sh *shard, c charge) bool {
	taken := b.isWithinShares(sh, c) && b.budget.Take(c.bytes, c.ahead)
	if taken {
		b.add(sh, c)
	}
	return taken
}

// add counts an item whose capacity has been taken.
func (b *buffers) add(sh *shard, c charge) {
	sh.account(c, 1)
	b.messages, b.bytes = b.messages+1, b.bytes+c.bytes
}

func (b *buffers) free(sh *shard, c charge) {
	b.budget.Give(1, c.bytes, c.ahead)
	sh.account(c, -1)
	b.messages, b.bytes = b.messages-1, b.bytes-c.bytes
}

// pop removes and returns the front of arrived.
func (b *buffers) pop(sh *shard) ordering.Message {
	m := sh.arrived[0]
	sh.arrived[0] = ordering.Message{}
	sh.arrived = sh.arrived[1:]
	if len(sh.arrived) == 0 {
		sh.arrived = nil
	}
	b.free(sh, chargeOf(m.Deliver))
	return m
}

// takeAhead removes and returns, in order, the messages of ahead for which f returns true.
func (b *buffers) takeAhead(sh *shard, f func(*ordering.Message) bool) (taken []ordering.Message) {
	sh.ahead = slices.DeleteFunc(sh.ahead, func(m aheadMessage) bool {
		if !f(&m.Message) {
			return false
		}
		c := chargeOf(m.Deliver)
		c.ahead = !m.trusted
		b.free(sh, c)
		taken = append(taken, m.Message)
		return true
	})
	if len(sh.ahead) == 0 {
		sh.ahead = nil
	}
	return taken
}

// takeEffects removes and returns all replies that wait.
func (b *buffers) takeEffects(sh *shard) []effect {
	effects := sh.effects
	sh.effects = nil
	for _, e := range effects {
		b.free(sh, charge{bytes: len(e.reply.Payload)})
	}
	return effects
}

// push appends a message or notice to arrived. Without capacity it is refused.
func (r *Region) push(sh *shard, m ordering.Message) {
	admitted := r.buffers.admit(sh, &m, false)
	if !admitted {
		r.refuse(sh, m, DeadBufferFull)
		return
	}
	m.At = r.now
	sh.arrived, sh.local = append(sh.arrived, m), false
	r.timers.set(sh, r.now)
}

// aheadMessage is a message or notice that waits for the map to show its epoch. A peer may name any epoch, so these
// hold up no others, wait for forgetAfter at most, and may fill only half of the buffers.
type aheadMessage struct {
	ordering.Message
	trusted bool // the shard's owner has forwarded it, so it may use all of the buffers: it is a handoff's backlog
}

// isAhead reports whether an epoch is newer than the shard's record.
func (sh *shard) isAhead(epoch sharding.Epoch, cfg *Config) bool {
	return epoch > sh.record.Epoch && !cfg.Off.EpochCheck
}

func (r *Region) pushAhead(sh *shard, m ordering.Message) {
	trusted := m.From == sh.record.Owner && (m.Deliver == nil || m.Deliver.Hops > 0)
	admitted := r.buffers.admit(sh, &m, !trusted)
	if !admitted {
		r.refuse(sh, m, DeadBufferFull)
		return
	}
	m.At = r.now
	sh.ahead = append(sh.ahead, aheadMessage{m, trusted})
	r.timers.set(sh, r.now)
}

// catchUp moves the messages whose epoch the record has reached from ahead to arrived.
func (r *Region) catchUp(sh *shard) {
	if len(sh.ahead) == 0 {
		return
	}
	for _, m := range r.buffers.takeAhead(sh, func(m *ordering.Message) bool { return m.Epoch <= sh.record.Epoch }) {
		if sh.state != idle && m.Deliver != nil {
			if ordering.Overtaken(m.Deliver, sh.chain) {
				r.refuse(sh, m, DeadOvertaken)
				continue
			}
			m.Epoch = max(m.Epoch, sh.epoch)
		}
		r.push(sh, m)
	}
}
