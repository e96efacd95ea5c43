package dataplane

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/sharding"
)

const (
	// deadRefused begins the reason of a Send that was refused, and whose sender takes no answer.
	deadRefused = "refused"
	// refusalsWarnFor is how long a node warns after such a Send.
	refusalsWarnFor = 15 * time.Minute
)

// refusedSends counts them for the senders of one type.
type refusedSends struct {
	mu     sync.Mutex
	total  uint64
	recent uint64 // since the warning began
	last   time.Time
}

// sendRefused makes a dead letter of a Send. The runtime has logged it.
func (s *shell) sendRefused(from string, f sharding.Failure) {
	r := &s.refusedSends
	r.mu.Lock()
	if time.Since(r.last) > refusalsWarnFor {
		r.recent = 0
	}
	r.total, r.recent, r.last = r.total+1, r.recent+1, time.Now()
	r.mu.Unlock()

	typ, id, _ := strings.Cut(f.To, "/")
	l := DeadLetter{
		Type: sharding.TypeName(typ), Entity: id, Sender: s.p.cfg.Session.Self, Mode: "send",
		Reason: fmt.Sprintf("%s: %s from %s/%s: %.300s", deadRefused, f.Name, s.typ, from, f.Err),
	}
	if to := s.p.shell(l.Type); to != nil {
		l.Shard = to.shardOf(id)
	}
	s.p.counts.DeadLetters.Add(1)
	s.p.letters.keep(l)
}

// RefusedSends returns how many Sends of a type's entities were refused and had no then, since this node started.
func (p *Plane) RefusedSends(t sharding.TypeName) uint64 {
	s := p.shell(t)
	if s == nil {
		return 0
	}
	s.refusedSends.mu.Lock()
	defer s.refusedSends.mu.Unlock()
	return s.refusedSends.total
}

// RefusedSendsWarning returns the warning about a type's recent ones, or "".
func (p *Plane) RefusedSendsWarning(t sharding.TypeName) string {
	s := p.shell(t)
	if s == nil {
		return ""
	}
	r := &s.refusedSends
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.total == 0 || time.Since(r.last) > refusalsWarnFor {
		return ""
	}
	return fmt.Sprintf("Sends from entities of type %s were refused and have no then, so they are lost (%d lately): "+
		"see drover cluster dead-letters on this node", t, r.recent)
}
