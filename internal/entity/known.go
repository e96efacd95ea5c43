package entity

import (
	"github.com/droverhq/drover/internal/entity/replycache"
	"github.com/droverhq/drover/internal/protocol"
)

// again answers a command that is known. One that is not is taken in and must be handled. Only the worker that runs
// the cell calls it, and no message is begun before the one before it has its result: a retry never overtakes Later.
func (c *cell) again(x *call) bool {
	if x.mode == protocol.Start || x.rare.command == (protocol.Command{}) {
		return false
	}
	sum := replycache.Fingerprint(x.payload)
	c.mu.Lock()
	r := c.known.Find(x.rare.command)
	if r == nil {
		x.rare.result = c.known.Add(x.rare.command, sum)
		c.mu.Unlock()
		return false
	}
	reply, same := r.Reply, r.Fingerprint == sum
	c.mu.Unlock()
	if !same {
		reply = protocol.Reply{Status: protocol.StatusBadMessage, Payload: []byte(otherMessage)}
		if !x.IsAsk() {
			c.shard.rt.cfg.Misfit(x.deliver(), otherMessage)
		}
	}
	x.send(reply)
	return true
}

const otherMessage = "the command id (Idempotency-Key) was already used for another message to this entity: use a " +
	"new one"

// lose forgets what the entity had in memory.
func (c *cell) lose() {
	c.behavior = nil
	c.mu.Lock()
	c.known = nil
	c.mu.Unlock()
}
