package dataplane

import (
	"github.com/droverhq/drover/internal/base/latency"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The outcomes of an ask, as indexes of Outcomes.
const (
	outcomeOK          = iota
	outcomeError       // the entity returned an error, or rejected the message
	outcomeUnavailable // the message was not handled
	outcomeUnknown     // no reply came, or the write may be lost
)

// Outcomes names the outcomes of an ask.
var Outcomes = [...]string{"ok", "error", "unavailable", "unknown"}

// Latencies are the histograms of one type. They belong to its region, so a type that the cluster does not know has
// none.
type Latencies struct {
	Asks    [len(Outcomes)]latency.Histogram // sent from this node
	Commits latency.Histogram                // a sample of the writes of this node's shards
	Waits   latency.Histogram                // a sample of the messages in this node's mailboxes
}

// Latencies returns the histograms of a type, or nil if it has no region on this node.
func (p *Plane) Latencies(t sharding.TypeName) *Latencies {
	if s := p.shell(t); s != nil {
		return &s.latencies
	}
	return nil
}

// observe counts an ask that has just ended.
func (s *shell) observe(began sharding.Instant, r *protocol.Reply, replied bool) {
	outcome := outcomeUnknown
	if replied {
		switch r.Status {
		case protocol.StatusOK:
			outcome = outcomeOK
		case protocol.StatusFailed, protocol.StatusBadMessage:
			outcome = outcomeError
		case protocol.StatusUnavailable, protocol.StatusNoType:
			outcome = outcomeUnavailable
		default:
		}
	}
	s.latencies.Asks[outcome].Observe(s.p.cfg.Now().Sub(began))
}
