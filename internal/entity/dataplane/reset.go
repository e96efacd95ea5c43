package dataplane

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A stream that breaks loses the asks and replies in flight, and nobody knows which. If both nodes stay up, nothing
// else ends those asks before their deadlines. So the asks that may have used the stream get resetGrace to be
// answered, and then end with an unknown outcome. Sends are retried at that point.
//
// This happens when the stream breaks, and again when it is back, because replies are also lost in between. Only a
// former owner knows of the asks that it has forwarded, so it answers for those.

const (
	resetGrace = time.Second
	// maxForwarded bounds the forwarded asks that are remembered, each for DefaultAskTimeout.
	maxForwarded = 1 << 17
	// forgetBreak is how long a stream may take to come back.
	forgetBreak = time.Hour
)

// stream is one direction of the data connection with a peer.
type stream struct {
	peer    sharding.Member
	inbound bool
}

type forwardedAsk struct {
	to, sender sharding.Member
	ask        uint64
	at         time.Time
}

type resets struct {
	count atomic.Uint32 // of the breaks and returns of streams; an ask notes it when it leaves

	mu        sync.Mutex
	broken    map[stream]time.Time
	forwarded []forwardedAsk // oldest first
}

func (r *resets) noteForwarded(to sharding.Member, d *protocol.Deliver) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	r.forwarded = append(r.forwarded, forwardedAsk{to, d.Sender, d.Ask, now})
	for len(r.forwarded) > maxForwarded || now.Sub(r.forwarded[0].at) > DefaultAskTimeout {
		r.forwarded = r.forwarded[1:]
	}
}

func (p *Plane) streamBroke(s stream) {
	r := &p.resets
	r.mu.Lock()
	maps.DeleteFunc(r.broken, func(_ stream, at time.Time) bool { return time.Since(at) > forgetBreak })
	if r.broken == nil {
		r.broken = map[stream]time.Time{}
	}
	r.broken[s] = time.Now()
	r.mu.Unlock()
	p.endLostAsks(s.peer, nil)
}

func (p *Plane) streamOpened(s stream) {
	r := &p.resets
	var forwarded []forwardedAsk
	r.mu.Lock()
	_, wasBroken := r.broken[s]
	if delete(r.broken, s); wasBroken && !s.inbound {
		r.forwarded = slices.DeleteFunc(r.forwarded, func(f forwardedAsk) bool {
			if f.to == s.peer {
				forwarded = append(forwarded, f)
			}
			return f.to == s.peer
		})
	}
	r.mu.Unlock()
	if wasBroken {
		p.endLostAsks(s.peer, forwarded)
	}
}

// endLostAsks ends, after resetGrace, the asks that have left by now and whose message or reply passes between this
// node and a peer. An asker ignores the reply for a forwarded ask that has been answered.
func (p *Plane) endLostAsks(peer sharding.Member, forwarded []forwardedAsk) {
	count := p.resets.count.Add(1)
	unknown := protocol.Reply{
		Status:  protocol.StatusUnknown,
		Payload: []byte("the connection between nodes " + p.cfg.Session.Self.Node + " and " + peer.Node + " broke"),
	}
	end := func() {
		isBack := p.isLinked(peer)
		p.asks.LoseIf(func(w destination) bool {
			if w.resets >= count {
				return false
			}
			record := p.session.Record(w.typ, w.shard)
			if record.Epoch <= w.epoch {
				return w.to == peer
			}
			// A former owner that exits has forwarded its asks, and their replies come from the new one.
			return record.Owner == peer || w.to == peer && (isBack || record.Chain > w.epoch)
		}, unknown)
		for _, f := range forwarded {
			unknown.Ask = f.ask
			p.reply(f.sender, unknown)
		}
	}
	time.AfterFunc(resetGrace, func() { p.inbox.Put(sessionItem{call: end}) })
}
