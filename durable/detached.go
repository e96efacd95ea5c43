package durable

import (
	"errors"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// When a shard moves, the running attempts of a service's effects stay behind. The entity stores a deadline with each,
// and starts no other attempt before it. The former owner extends it with heartbeats, and finally reports the outcome.
// If that node fails, or if a clock is wrong, the effect runs again under its key, as after any failure.

// detached is an attempt that runs on a former owner.
type detached struct {
	Generation uint64 `cbor:"0,keyasint"` // see keeper.Detached
	Until      int64  `cbor:"1,keyasint"` // ns since 1970
}

// relayed handles a former owner's report. A repeated or outdated one changes nothing.
func (e *entity) relayed(in *sharding.Incoming, number uint64, p keeper.Progress, out *output) (wanted bool) {
	switch s := e.outbox.get(number); {
	case s == nil || s.Answer != nil:
		return false
	case s.Detached == nil || s.Detached.Generation != p.Generation:
	case p.Value != nil:
		e.answered(in, s, answer{Reply: jsonPayload(p.Value)}, out)
	case p.Refused != nil:
		e.answered(in, s, answer{Refused: newRefusal(p.Refused.Code, p.Refused.Text)}, out)
	case s.running: // the heartbeat has timed out
	case p.NotRun:
		e.attemptFailed(in, s, contract.NotRun(errors.New(p.Error)), out)
	case p.Error != "":
		e.attemptFailed(in, s, errors.New(p.Error), out)
	default:
		e.outbox.heartbeat(s, p.Generation, e.now, out)
	}
	return true
}
