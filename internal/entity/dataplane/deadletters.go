package dataplane

import (
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// DeadLetter is a message that was not delivered: to an entity, or, where Path is set, to a routee. Payloads are not
// kept: they may be secret.
type DeadLetter struct {
	At     time.Time         `json:"at"`
	Type   sharding.TypeName `json:"type"`
	Shard  sharding.ShardID  `json:"shard"`
	Entity string            `json:"entity"`
	Path   string            `json:"path"`
	Sender sharding.Member   `json:"sender"`
	Mode   string            `json:"mode"`
	Reason string            `json:"reason"`
	Bytes  int               `json:"bytes"` // of the payload
}

// DeadLetters is a bounded ring, newest last.
type DeadLetters struct {
	wall func() time.Time // the cluster's time, by which the letters of all nodes are merged

	mu       sync.Mutex
	ring     []DeadLetter
	total    uint64
	loggedAt time.Time // when the last one was logged
}

func newDeadLetters(n int, wall func() time.Time) *DeadLetters {
	return &DeadLetters{wall: wall, ring: make([]DeadLetter, 0, n)}
}

// logEvery bounds what dead letters write to the log.
const logEvery = time.Second

// add keeps a message to an entity, and says whether it should be logged too. It clones names: what a frame brought
// would keep the whole frame.
func (l *DeadLetters) add(d *protocol.Deliver, why string) bool {
	return l.keep(DeadLetter{
		Type:   sharding.TypeName(strings.Clone(string(d.Type))),
		Shard:  d.Shard,
		Entity: strings.Clone(d.Entity),
		Sender: cloneMember(d.Sender, sharding.Member{}),
		Mode:   d.Mode.String(),
		Reason: why,
		Bytes:  len(d.Payload),
	})
}

func (l *DeadLetters) keep(e DeadLetter) bool {
	now := time.Now()
	e.At = l.wall()
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.ring) < cap(l.ring) {
		l.ring = append(l.ring, e)
	} else {
		l.ring[l.total%uint64(cap(l.ring))] = e
	}
	l.total++
	if now.Sub(l.loggedAt) < logEvery {
		return false
	}
	l.loggedAt = now
	return true
}

// List returns what is kept, oldest first, and how many there have been in all.
func (l *DeadLetters) List() ([]DeadLetter, uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.ring) < cap(l.ring) {
		return append([]DeadLetter(nil), l.ring...), l.total
	}
	at := l.total % uint64(cap(l.ring))
	return append(append([]DeadLetter(nil), l.ring[at:]...), l.ring[:at]...), l.total
}
