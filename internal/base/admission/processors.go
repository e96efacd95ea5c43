package admission

import (
	"time"

	"github.com/droverhq/drover/sharding"
)

// Processors decides from samples of the requests' wait for a processor how many new connections a node takes. The
// zero value takes all.
//
// The processors are saturated once the delay has been high for saturatedAfter, so a short peak does not count. They
// stay so until it has been low for saturatedFor. Meanwhile a high sample admits no connection, and each low one twice
// as many as the one before.
type Processors struct {
	since, last   sharding.Instant // the first and the latest of the high samples
	high          bool             // the latest sample
	grant, credit int
}

const (
	highDelay      = 50 * time.Millisecond
	saturatedAfter = 250 * time.Millisecond
	saturatedFor   = time.Second
	maxGrant       = 256
)

// Observe records that a request has waited for a processor until now, or is still waiting.
func (p *Processors) Observe(now sharding.Instant, delay time.Duration) {
	if delay <= highDelay {
		p.grant = min(max(2*p.grant, 1), maxGrant)
		p.high, p.credit = false, p.grant
		return
	}
	if began := now.Add(-delay); !p.high && !p.Saturated(began) {
		p.since = began
	}
	p.high, p.last, p.grant, p.credit = true, now, 0, 0
}

// Saturated reports whether new connections are limited.
func (p *Processors) Saturated(now sharding.Instant) bool {
	return p.last.Sub(p.since) >= saturatedAfter && now.Sub(p.last) < saturatedFor
}

// Admit reports whether the node takes one more connection.
func (p *Processors) Admit(now sharding.Instant) bool {
	p.credit--
	return p.credit >= 0 || !p.Saturated(now)
}

// High reports whether the latest sample was high.
func (p *Processors) High() bool { return p.high }
