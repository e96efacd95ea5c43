package region

import "github.com/droverhq/drover/internal/protocol"

// fairBudget is a Budget that also limits what one destination may take of it.
type fairBudget interface {
	// Admits reports whether a destination for which messages and bytes are buffered may add a message of size bytes.
	Admits(messages, bytes, size int) bool
}

// usage is what is buffered for an entity or a shard.
type usage struct{ messages, bytes int }

// charge is what one buffered item takes of the budget.
type charge struct {
	entity string // empty for a reply or a notice
	bytes  int
	ahead  bool // see Budget.Take
}

func chargeOf(d *protocol.Deliver) charge {
	if d == nil {
		return charge{}
	}
	return charge{entity: d.Entity, bytes: len(d.Entity) + len(d.Payload) + len(d.Waiting) + len(d.Trace)}
}

func (m *Submitted) charge() charge {
	return charge{entity: m.Entity, bytes: len(m.Entity) + len(m.Payload) + len(m.Waiting) + len(m.Trace)}
}

// shares counts the buffered messages of a shard, in all and by entity. A shard has one only while any are buffered.
type shares struct {
	all      usage
	entities map[string]*usage
}

// isWithinShares reports whether a message is within the shares of its entity and its shard. The shard's usage
// counts half, so that one flooded entity does not exhaust the share of the others in its shard.
func (b *buffers) isWithinShares(sh *shard, c charge) bool {
	budget, fair := b.budget.(fairBudget)
	if !fair || sh.shares == nil || c.entity == "" {
		return true
	}
	if u := sh.shares.entities[c.entity]; u != nil && !budget.Admits(u.messages, u.bytes, c.bytes) {
		return false
	}
	return budget.Admits(sh.shares.all.messages/2, sh.shares.all.bytes/2, c.bytes)
}

// account adds a message to the shard's usage (n = 1) or removes it (n = -1).
func (sh *shard) account(c charge, n int) {
	if c.entity == "" {
		return
	}
	if sh.shares == nil {
		sh.shares = &shares{entities: map[string]*usage{}}
	}
	s := sh.shares
	u := s.entities[c.entity]
	if u == nil {
		u = &usage{}
		s.entities[c.entity] = u
	}
	u.messages, u.bytes = u.messages+n, u.bytes+n*c.bytes
	s.all.messages, s.all.bytes = s.all.messages+n, s.all.bytes+n*c.bytes
	if u.messages == 0 {
		delete(s.entities, c.entity)
	}
	if s.all.messages == 0 {
		sh.shares = nil
	}
}
