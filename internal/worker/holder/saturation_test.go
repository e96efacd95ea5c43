package holder

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// Workers share a cluster that answers calls in order, and could serve twice their renewals. For 30 s each has news
// whenever it waits, as while the shards of a large type get their first owners. No worker loses its lease.
func TestSaturatedNodes(t *testing.T) {
	const workers, serviceTime, tick = 200, 8 * time.Millisecond, 2 * time.Millisecond
	type queued struct {
		h   *Holder
		seq uint64
	}
	var queue []queued
	var now sharding.Instant
	lost := 0
	var step func(*Holder, Event)
	step = func(h *Holder, event Event) {
		for _, command := range h.Step(now, event) {
			switch c := command.(type) {
			case Send:
				queue = append(queue, queued{h, c.Seq})
			case Wait:
				step(h, WaitEnded{Seq: c.Seq})
			case Stop:
				lost++
				step(h, Ended{Grant: c.Grant})
			}
		}
	}
	reply := workerapi.Reply{State: workerapi.Up, Revision: 1, Shards: 1, LeaseMS: 10_000, Run: []grant{{0, 1}}}
	var all []*Holder
	for elapsed := time.Duration(0); elapsed < 30*time.Second; elapsed += tick {
		now = now.Add(tick)
		if len(all) < workers && elapsed%(10*tick) == 0 {
			all = append(all, New(Config{}))
			step(all[len(all)-1], Tick{})
		}
		for _, h := range all {
			if now >= h.Next() {
				step(h, Tick{})
			}
		}
		if len(queue) > 0 && elapsed%serviceTime == 0 { // an abandoned call costs as much as any other
			next := queue[0]
			queue = queue[1:]
			step(next.h, Replied{Seq: next.seq, Reply: reply})
		}
	}
	assert.Zero(t, lost, "leases lost")
	assert.Less(t, len(queue), workers/2, "calls in the queue")
}

// From one call to the next, replies take longer than the usual timeout.
func TestSuddenlySlowReplies(t *testing.T) {
	reply := workerapi.Reply{State: workerapi.Up, Revision: 1, Shards: 1, LeaseMS: 10_000, Run: []grant{{0, 1}}}
	for _, slow := range []time.Duration{1300 * time.Millisecond, 2400 * time.Millisecond} {
		h, due := New(Config{Nodes: 3}), map[time.Duration][]Event{}
		for elapsed := time.Duration(0); elapsed < 2*time.Minute; elapsed += 10 * time.Millisecond {
			replyAt := elapsed + 10*time.Millisecond
			if elapsed > 10*time.Second {
				replyAt = elapsed + slow
			}
			for _, event := range append(due[elapsed], Tick{}) {
				for _, command := range h.Step(sharding.Instant(time.Hour+elapsed), event) {
					switch c := command.(type) {
					case Send:
						due[replyAt] = append(due[replyAt], Replied{Seq: c.Seq, Reply: reply})
					case Stop:
						t.Fatalf("with replies after %v, the lease is lost after %v", slow, elapsed)
					}
				}
			}
		}
	}
}
