package router

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/sharding"
)

// replies sends the answers of this node's routees. If an answer finds no room, or the connection
// has just broken, it surely has not arrived. replies sends it again until the asker's time is
// up. Otherwise the asker would wait all that time for work that is done. A goroutine does this
// while any answer waits, so no worker of a routee waits for an asker that is away.
type replies struct {
	hub  *Hub
	some atomic.Bool   // whether any may wait: else a reply takes no lock
	wake chan struct{} // holds one token: there may be something to send before the next tick

	mu     sync.Mutex
	of     map[sharding.Member]*arrears
	size   int           // of all
	ended  chan struct{} // by the goroutine; nil: there was none
	quit   chan struct{} // ends it
	closed bool
}

func (r *replies) init(h *Hub) {
	r.hub, r.of, r.wake, r.quit = h, map[sharding.Member]*arrears{}, make(chan struct{}, 1), make(chan struct{})
}

// arrears are the replies to one asker that still wait, in order.
type arrears struct {
	to    sharding.Member
	queue []lateReply
	size  int
	gone  bool // the cluster has given the asker up
}

type lateReply struct {
	frame []byte
	until time.Time
}

// size counts 1 KiB more than the frame has, so a limit of bytes also limits the number of replies.
func (l lateReply) size() int { return len(l.frame) + 1<<10 }

const (
	// mostLate bounds the replies that wait, in bytes. The replies to one asker may
	// have a quarter of it, so that an asker that is away leaves room for others.
	mostLate = 64 << 20
	// lastWait is how long replies that wait can hold up the end of a node. By then
	// a queue that was full has room.
	lastWait = time.Second
	// mostLateness is how long a reply waits at most. If two nodes do not reach one
	// another, the cluster has given up one of them by then, and the ask has ended.
	mostLateness = 30 * time.Second
)

// send sends a reply now, or as soon as it can. An error says that it has given the reply up.
func (r *replies) send(to sharding.Member, head, payload []byte, until time.Time) error {
	err := ErrBusy // those before it wait for room
	if !r.some.Load() || !r.waitFor(to) {
		if err = r.hub.cfg.Sender.SendNow(to, head, payload); err == nil {
			return nil
		}
	}
	most := time.Now().Add(mostLateness)
	if until.IsZero() || until.After(most) {
		until = most
	}
	// The asker has a little more time than it tells (see left).
	late := lateReply{slices.Concat(head, payload), until.Add(250 * time.Millisecond)}
	r.mu.Lock()
	if r.closed { // there is no later
		r.mu.Unlock()
		return r.hub.cfg.Sender.Send(to, head, payload)
	}
	defer r.mu.Unlock()
	a := r.of[to]
	if a == nil {
		a = &arrears{to: to}
	}
	if r.size+late.size() > mostLate || a.size+late.size() > mostLate/4 {
		return err
	}
	a.queue, a.size, r.size = append(a.queue, late), a.size+late.size(), r.size+late.size()
	r.of[to] = a
	if !r.some.Swap(true) {
		ended := make(chan struct{})
		r.ended = ended
		go func() { defer close(ended); r.run() }()
	}
	return nil
}

func (r *replies) waitFor(to sharding.Member) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.of[to] != nil && !r.closed
}

// lose gives up the replies to an asker that is gone.
func (r *replies) lose(m sharding.Member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if a := r.of[m]; a != nil {
		a.gone = true
	}
}

// run sends the replies that wait. Only run removes them.
func (r *replies) run() {
	ticker := time.NewTicker(tickEvery)
	defer ticker.Stop()
	for {
		select {
		case <-r.quit:
			return
		case <-ticker.C:
		case <-r.wake:
		}
		all := r.waiting(time.Now())
		if len(all) == 0 {
			return
		}
		for _, a := range all {
			r.again(a)
		}
	}
}

// waiting returns the replies that may still be sent, and frees the room of all others.
func (r *replies) waiting(now time.Time) (all []arrears) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range r.of { // unordered: each by itself
		r.drop(a, func(late lateReply) bool {
			if a.gone || now.After(late.until) {
				r.hub.cfg.Logger.Debug("a reply could not be sent before the caller was gone or timed out", "to",
					a.to)
				return true
			}
			return false
		})
		if len(a.queue) > 0 {
			all = append(all, *a)
		}
	}
	r.some.Store(len(all) > 0)
	return all
}

// again sends the replies that can be sent now. It works without the lock, because a Sender may call the hub.
func (r *replies) again(a arrears) {
	sent := 0
	for _, late := range a.queue {
		if r.hub.cfg.Sender.SendNow(a.to, late.frame, nil) != nil {
			break
		}
		sent++
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.drop(r.of[a.to], func(lateReply) bool { sent--; return sent >= 0 })
}

// drop takes replies away; mu is held.
func (r *replies) drop(a *arrears, which func(lateReply) bool) {
	a.queue = slices.DeleteFunc(a.queue, func(late lateReply) bool {
		if !which(late) {
			return false
		}
		a.size, r.size = a.size-late.size(), r.size-late.size()
		return true
	})
	if len(a.queue) == 0 {
		delete(r.of, a.to)
	}
}

// close waits for a moment for replies that can still be sent. Later replies are sent at once or not at all.
func (r *replies) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lastWait)
	defer cancel()
	r.mu.Lock()
	ended := r.ended
	r.mu.Unlock()
	if ended != nil {
		select {
		case <-ended:
		case <-ctx.Done():
		}
	}
	r.mu.Lock()
	if !r.closed {
		r.closed = true
		close(r.quit)
	}
	ended = r.ended
	r.mu.Unlock()
	if ended != nil {
		<-ended
	}
}
