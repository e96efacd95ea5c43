package entity

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/data/durablehost"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A read of an entity's log normally goes through the mailbox, where it follows the entity's earlier messages. If it
// waits there for too long, as behind a command that hangs, it is answered from the store instead. Its copy in the
// mailbox is answered too, eventually, and the asker ignores that like any late reply. Meanwhile the entity counts as
// stalled, and further reads skip its mailbox, so that they do not fill it.

const (
	logReadDelay   = 500 * time.Millisecond // in the mailbox
	logStallExpiry = 10 * time.Second       // after which a read tries the mailbox again
	logReadTimeout = 10 * time.Second
	logReadsAtOnce = 4 // of a shard, since each holds a page in memory
)

// logReads are the reads of logs in one shard. Lock order: shard.mu, then mu.
type logReads struct {
	mu      sync.Mutex
	waiting map[logRead]*time.Timer // in mailboxes
	stalled map[string]*time.Timer  // by entity; the timer removes it
	slots   chan struct{}           // has a token for each read from the store
}

type logRead struct {
	sender sharding.Member
	ask    uint64
}

func isLogQuery(payload []byte) bool { return len(payload) > 0 && payload[0] == byte(keeper.FormatLog) }

// divertLogRead reports whether a message is a read that skips the mailbox, and then takes over its room. For any other
// read it starts the timer. The shard's lock is held.
func (s *shard) divertLogRead(d *protocol.Deliver, size int) bool {
	if !isLogQuery(d.Payload) || s.storage == nil || d.Mode != protocol.Ask {
		return false
	}
	l, read, payload := &s.logReads, logRead{d.Sender, d.Ask}, d.Payload
	id := strings.Clone(d.Entity) // the region reuses its bytes
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.slots == nil {
		l.waiting, l.stalled = map[logRead]*time.Timer{}, map[string]*time.Timer{}
		l.slots = make(chan struct{}, logReadsAtOnce)
	}
	if l.stalled[id] != nil {
		go func() {
			defer s.left(1, size)
			s.replyToLogRead(read, s.readStoredLog(id, payload))
		}()
		return true
	}
	l.waiting[read] = time.AfterFunc(logReadDelay, func() {
		if _, ok := s.rt.cfg.Kind.NewKeeper().(keeper.LogReader); !l.expire(read, id, ok) {
			return
		}
		r := s.readStoredLog(id, payload)
		if r.Status != protocol.StatusUnavailable { // otherwise the entity may still reply
			s.replyToLogRead(read, r)
		}
	})
	return false
}

// expire reports whether a read is still in its mailbox and can bypass it, and then marks the entity as stalled.
func (l *logReads) expire(read logRead, id string, canBypass bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	waits := l.waiting[read] != nil
	if delete(l.waiting, read); !waits || !canBypass {
		return false
	}
	if l.stalled[id] == nil {
		l.stalled[id] = time.AfterFunc(logStallExpiry, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			delete(l.stalled, id)
		})
	}
	return true
}

// begin notes that an entity has taken a message from its mailbox.
func (l *logReads) begin(x *call) {
	if !isLogQuery(x.payload) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	stopTimer(l.waiting, logRead{*x.sender, x.ask})
	stopTimer(l.stalled, x.cell.id)
}

func stopTimer[K comparable](timers map[K]*time.Timer, key K) {
	if t := timers[key]; t != nil {
		t.Stop()
		delete(timers, key)
	}
}

func (s *shard) replyToLogRead(read logRead, r protocol.Reply) {
	r.Ask = read.ask
	s.rt.cfg.Reply(s.id, s.epoch, read.sender, r)
}

// readStoredLog answers a keeper.LogQuery from the store.
func (s *shard) readStoredLog(id string, payload []byte) protocol.Reply {
	ctx, cancel := context.WithTimeout(s.ctx, logReadTimeout)
	defer cancel()
	page, err := s.readCommittedPage(ctx, id, payload)
	if err == nil {
		return protocol.Reply{Payload: page}
	}
	r := protocol.Reply{Status: protocol.StatusFailed, Payload: []byte(err.Error())}
	if durablehost.IsNotStarted(err) {
		r.Status = protocol.StatusUnavailable
	} else if refused, ok := errors.AsType[*sharding.EntityError](err); ok && refused.Code != "" {
		r.Payload = protocol.AppendCode(r.Payload, refused.Code)
	}
	return r
}

// readCommittedPage returns once all that the page shows is committed. The region checks the lease again for the reply.
func (s *shard) readCommittedPage(ctx context.Context, id string, payload []byte) (page []byte, err error) {
	select {
	case s.logReads.slots <- struct{}{}:
		defer func() { <-s.logReads.slots }()
	case <-ctx.Done():
		return nil, durablehost.NotStarted(ctx.Err())
	}
	if !s.awaitCover(ctx) {
		return nil, durablehost.NotStarted(ErrNotHere)
	}
	return s.hosts.ReadLog(ctx, id, payload, s.serves)
}
