package dataplane

import (
	"fmt"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

var errReplyTooLarge = fmt.Errorf("at most %d are allowed: ask for less at a time", protocol.MaxReply)

// answer takes an entity's reply, on the goroutine that ran the entity. The region sends it, holds it while the lease
// has expired, or drops it once the shard has another owner.
func (s *shell) answer(shard sharding.ShardID, epoch sharding.Epoch, to sharding.Member, r protocol.Reply) {
	if len(r.Payload) > protocol.MaxReply { // here, so that it does not depend on which node asked
		r = unsendable(r, errReplyTooLarge)
	}
	ready := region.EffectReady{Shard: shard, Epoch: epoch, To: to, Reply: r}
	if !s.inbox.Enter() {
		kept := ready
		s.inbox.Put(regionItem{answer: &kept})
		return
	}
	defer s.leave()
	s.do(s.region.Answer(s.p.cfg.Now(), &ready, s.out[:0]))
}

// reply sends what this node itself answers: to a caller here, or on another node.
func (p *Plane) reply(to sharding.Member, r protocol.Reply) {
	if to == p.cfg.Session.Self {
		p.asks.End(r.Ask, r)
		return
	}
	frame, err := protocol.AppendFrameUnder(p.version(), nil, &r)
	if err == nil {
		err = p.cfg.Sender.SendData(to, frame)
	}
	if err != nil {
		p.replyFailed(to, r, err)
	}
}

// outcome returns what Ask returns for a reply.
func (p *Plane) outcome(t sharding.TypeName, shard sharding.ShardID, r protocol.Reply) ([]byte, error) {
	code := reason.Code(r.Reason)
	switch r.Status {
	case protocol.StatusOK:
		return r.Payload, nil
	case protocol.StatusFailed:
		text, code := protocol.CutCode(r.Payload)
		return nil, &sharding.EntityError{Text: text, Code: code}
	case protocol.StatusUnknown:
		return nil, reason.With(code, fmt.Errorf("the outcome is unknown: %w: %s", sharding.ErrGone, r.Payload))
	case protocol.StatusBadMessage:
		return nil, reason.With(code, wrapped(sharding.ErrBadMessage, r.Payload))
	case protocol.StatusNoType:
		return nil, fmt.Errorf("%w: %s", sharding.ErrNoType, t)
	case statusGone:
		return nil, gone(t, r.Payload)
	case protocol.StatusUnavailable:
		switch code {
		case reason.Overloaded:
			return nil, reason.With(code, &detailedError{sentinel: sharding.ErrOverloaded, text: string(r.Payload)})
		case reason.Deadline:
			text, cause := p.describeTimeout(t, shard)
			return nil, reason.With(cause, &detailedError{sentinel: sharding.ErrUnavailable, text: text})
		case reason.NoSuccessor:
			return nil, fmt.Errorf("%w, and no other node could take shard %d of %s", errStopping, shard, t)
		case reason.StoreOffline:
			return nil, &detailedError{sentinel: sharding.ErrUnavailable, text: p.describeStoreWait(t, shard)}
		}
		return nil, reason.With(code, wrapped(sharding.ErrUnavailable, r.Payload))
	}
	return nil, fmt.Errorf("the reply has the status %s, which this release does not know", r.Status)
}

// wrapped adds the text of a reply to a sentinel, once.
func wrapped(sentinel error, text []byte) error {
	if len(text) == 0 || string(text) == sentinel.Error() {
		return sentinel
	}
	return &detailedError{sentinel, string(text)}
}

// detailedError is an error with its own text that wraps a sentinel.
type detailedError struct {
	sentinel error
	text     string
}

func (e *detailedError) Error() string { return e.text }

func (e *detailedError) Unwrap() error { return e.sentinel }
