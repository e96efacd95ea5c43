package router

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Member is a node that may get messages: it is up, and neither joins nor leaves nor drains.
type Member struct {
	sharding.Member
	Roles []string
	// Suspect says that gossip takes the node for failed. Routers use it only if no other is left.
	Suspect bool
}

// target is what one router knows of one node. It stays the same when the set changes.
type target struct {
	member sharding.Member
	hash   uint64 // of the name
	local  bool   // it is this node

	sent atomic.Int64 // messages that this router has sent there, and for a moment one that cannot be sent
	most atomic.Int64 // of sent that Stats has told
	// owed is the depth that the node reported last, less the value of sent at the time of
	// the question. So owed plus sent is the depth now, as far as this router can know.
	owed atomic.Int64
	told atomic.Int64 // Instant of the question that was answered last; 0: none

	// These are the latest question, and the oldest one that still waits for its answer. With the latest alone,
	// nothing would be known of a node that takes longer to answer than a refresh. The hub's lock guards both.
	question, oldest question
}

// questionPatience is how long an answer may take. After that the question counts as lost.
const questionPatience = 2 * time.Second

// question is one about a target's depth.
type question struct {
	id   uint64
	at   sharding.Instant
	sent int64
}

// silent is the value of owed while nothing is known of a mailbox. It is more than any depth.
const silent = math.MaxInt64 / 2

// count returns sent for a metric. A counter must never go back, because whoever
// reads it would take that for a new beginning and count everything again.
func (t *target) count() uint64 {
	for {
		n, most := t.sent.Load(), t.most.Load()
		if n <= most {
			return uint64(most)
		}
		if t.most.CompareAndSwap(most, n) {
			return uint64(n)
		}
	}
}

func (t *target) depth() int64 { return t.owed.Load() + t.sent.Load() }

// asked notes a question about the depth. It travels behind all messages that were sent before.
func (t *target) asked(id uint64, now sharding.Instant) {
	t.question = question{id, now, t.sent.Load()}
	if t.oldest.id == 0 || now.Sub(t.oldest.at) > questionPatience {
		t.oldest = t.question
	}
}

// answered takes the answer to one of the two questions that are remembered.
func (t *target) answered(id uint64, depth uint64) {
	q := t.question
	if id == t.oldest.id {
		q = t.oldest
	}
	if q.id != id || id == 0 {
		return
	}
	if t.oldest = t.question; id == t.question.id { // answers come in order: none is left to wait for
		t.oldest = question{}
	}
	if depth == protocol.NoDepth {
		t.forget()
		return
	}
	t.owed.Store(int64(min(depth, math.MaxInt32)) - q.sent)
	t.told.Store(int64(q.at))
}

// forget notes that nothing is known of the node any more: it has been silent for too long, or it cannot work.
func (t *target) forget() { t.owed.Store(silent) }

// set has the nodes that a router uses at present. A set never changes, except for
// its counters: another one replaces it.
type set struct {
	all  []*target // by name
	take []*target // those that are used: all but suspects, unless there are no others
	// first is where round-robin begins in take; next counts its steps.
	// replaced is added to next when a newer set takes over.
	first uint64
	next  atomic.Uint64
	last  string // name of the node that round-robin took last before this set; "": none
}

const replaced = 1 << 63

// spared returns the nodes that the router does not use, because they seem to be gone.
func (s *set) spared() (out []*target) {
	if len(s.take) == len(s.all) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(s.all), func(t *target) bool { return slices.Contains(s.take, t) })
}

// away says why a node that the router does not use missed a broadcast.
func (t *target) away() error {
	return fmt.Errorf("%w: node %s seems to be gone", ErrNoRoutees, t.member.Node)
}

// newSet makes the set that follows old, and ends old. Goroutines that pick from
// the old set then wait for the new one.
func newSet(old *set, all, take []*target) *set {
	s := &set{all: all, take: take}
	if old != nil {
		s.last = old.last
		if n := old.next.Swap(replaced); n > 0 && len(old.take) > 0 {
			s.last = string(old.take[(old.first+n-1)%uint64(len(old.take))].member.Node)
		}
	}
	if s.last != "" && len(take) > 0 {
		after := slices.IndexFunc(take, func(t *target) bool { return string(t.member.Node) > s.last })
		s.first = uint64(max(0, after))
	}
	return s
}

// table is a router's view of the cluster: one set after the other. One goroutine
// at a time may call update, and any number may call pick.
type table struct {
	strategy Strategy
	self     sharding.NodeID
	set      atomic.Pointer[set]
	begin    atomic.Uint64 // of emptiest
}

// update replaces the members. broken says to which of them this node has no connection.
func (b *table) update(members []Member, broken func(sharding.Member) bool) {
	old := b.set.Load()
	known := map[sharding.Member]*target{}
	if old != nil {
		for _, t := range old.all {
			known[t.member] = t
		}
	}
	var all, sound []*target
	members = slices.Clone(members)
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.Node, b.Node) })
	for _, m := range members {
		t := known[m.Member]
		if t == nil {
			name := strings.Clone(string(m.Node))
			t = &target{
				member: sharding.Member{Node: sharding.NodeID(name), Incarnation: m.Incarnation},
				hash:   spread(xxhash.Sum64String(name)),
				local:  m.Node == b.self,
			}
			t.owed.Store(silent)
		}
		all = append(all, t)
		if !m.Suspect && !broken(m.Member) {
			sound = append(sound, t)
		}
	}
	if len(sound) == 0 {
		sound = all
	}
	if old != nil && slices.Equal(old.all, all) && slices.Equal(old.take, sound) {
		return
	}
	b.set.Store(newSet(old, all, sound))
}

// pick returns the node for a message, or nil if there is none. key is the hash of
// the message's key, which only ConsistentHashing uses. The caller adds to sent.
func (b *table) pick(key uint64) *target {
	s := b.set.Load()
	if s == nil || len(s.take) == 0 {
		return nil
	}
	switch b.strategy {
	case Random:
		return s.take[rand.IntN(len(s.take))]
	case ConsistentHashing:
		return s.owner(key)
	case SmallestMailbox:
		if t := s.emptiest(b.begin.Add(1)); t != nil {
			return t
		}
	}
	return b.inTurn()
}

// inTurn picks by round-robin. If the set has been replaced during a step, inTurn
// repeats the step on the new set, so that each step counts once.
func (b *table) inTurn() *target {
	for {
		s := b.set.Load()
		if len(s.take) == 0 {
			return nil
		}
		if n := s.next.Add(1) - 1; n < replaced {
			return s.take[(s.first+n)%uint64(len(s.take))]
		}
		runtime.Gosched() // the new set is about to be there
	}
}

// owner returns the node that draws the highest number for a key.
func (s *set) owner(key uint64) (best *target) {
	var highest uint64
	for _, t := range s.take {
		if draw := draw(t.hash ^ key); draw >= highest {
			best, highest = t, draw
		}
	}
	return best
}

// draw mixes the bits of numbers that are already hashes. One multiplication is
// enough for them, and matters, because draw runs for each node and message.
func draw(x uint64) uint64 {
	high, low := bits.Mul64(x, 0x9e3779b97f4a7c15)
	return high ^ low
}

// emptiest returns the node with the fewest messages, of those that have reported, or nil
// if none has. It begins with another node each time, so that equal nodes take turns.
func (s *set) emptiest(begin uint64) (best *target) {
	least := int64(silent / 2)
	begin %= uint64(len(s.take))
	for _, part := range [2][]*target{s.take[begin:], s.take[:begin]} {
		for _, t := range part {
			if d := t.depth(); d < least {
				best, least = t, d
			}
		}
	}
	return best
}

// spread is the finalizer of murmur3: every bit of x changes half of the result's.
func spread(x uint64) uint64 {
	x = (x ^ x>>33) * 0xff51afd7ed558ccd
	x = (x ^ x>>33) * 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
