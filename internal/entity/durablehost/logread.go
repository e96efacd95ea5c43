package durablehost

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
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
	// logReadAttempts bounds the retries of a read that a trim or a deletion has overtaken.
	logReadAttempts = 3
)

// LogReads are the reads of logs in one shard. The zero value has none.
type LogReads struct {
	mu      sync.Mutex
	waiting map[logRead]*time.Timer // in mailboxes
	stalled map[string]*time.Timer  // by entity; the timer removes it
	slots   chan struct{}           // has a token for each read from the store
}

type logRead struct {
	sender sharding.Member
	ask    uint64
}

// IsLogRead reports whether a message must be passed to Divert before it enters a mailbox.
func IsLogRead(d *protocol.Deliver) bool {
	return keeper.HasFormat(d.Payload, keeper.FormatLog) && d.Mode == protocol.Ask
}

// Divert reports whether a read skips the mailbox, and then calls done after its reply. Otherwise it starts the timer.
func (l *LogReads) Divert(s *Shard, d *protocol.Deliver, done func()) bool {
	read, query := logRead{d.Sender, d.Ask}, d.Payload
	id := strings.Clone(d.Entity) // the region reuses its bytes
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.slots == nil {
		l.waiting, l.stalled = map[logRead]*time.Timer{}, map[string]*time.Timer{}
		l.slots = make(chan struct{}, logReadsAtOnce)
	}
	if l.stalled[id] != nil {
		go func() {
			defer done()
			s.Status.Reply(read.sender, l.answer(s, read, id, query))
		}()
		return true
	}
	l.waiting[read] = time.AfterFunc(logReadDelay, func() {
		_, canBypass := s.Type.NewKeeper().(keeper.LogReader)
		bypasses := l.expire(read, id, canBypass)
		if !bypasses {
			return
		}
		r := l.answer(s, read, id, query)
		if r.Status != protocol.StatusUnavailable { // otherwise the entity may still reply
			s.Status.Reply(read.sender, r)
		}
	})
	return false
}

// expire reports whether a read is still in its mailbox and can bypass it, and then marks the entity as stalled.
func (l *LogReads) expire(read logRead, id string, canBypass bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	waits := l.waiting[read] != nil
	delete(l.waiting, read)
	if !waits || !canBypass {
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

// Begin notes that an entity has taken a message from its mailbox.
func (l *LogReads) Begin(id string, sender *sharding.Member, ask uint64, payload []byte) {
	if !keeper.HasFormat(payload, keeper.FormatLog) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	stopTimer(l.waiting, logRead{*sender, ask})
	stopTimer(l.stalled, id)
}

func stopTimer[K comparable](timers map[K]*time.Timer, key K) {
	if t := timers[key]; t != nil {
		t.Stop()
		delete(timers, key)
	}
}

// answer returns the reply to a read from the store.
func (l *LogReads) answer(s *Shard, read logRead, id string, query []byte) protocol.Reply {
	ctx, cancel := context.WithTimeout(s.Context, logReadTimeout)
	defer cancel()
	var page []byte
	var err error
	select {
	case l.slots <- struct{}{}:
		page, err = s.readLog(ctx, id, query)
		<-l.slots
	case <-ctx.Done():
		err = NotStarted(ctx.Err())
	}
	if err == nil {
		return protocol.Reply{Ask: read.ask, Payload: page}
	}
	r := protocol.Reply{Ask: read.ask, Status: protocol.StatusFailed, Payload: []byte(err.Error())}
	if IsNotStarted(err) {
		r.Status, r.Reason = protocol.StatusUnavailable, uint8(reason.Of(err))
	} else if refused, ok := errors.AsType[*sharding.EntityError](err); ok && refused.Code != "" {
		r.Payload = protocol.AppendCode(r.Payload, refused.Code)
	}
	return r
}

// readLog answers a keeper.LogQuery without the entity's Host. It returns once all that the page shows is committed.
func (s *Shard) readLog(ctx context.Context, id string, query []byte) ([]byte, error) {
	mayServe, _ := s.Status.AwaitLease(ctx)
	if !mayServe {
		return nil, NotStarted(shardlog.ErrNotHere)
	}
	var page []byte
	var readErr error
	err := s.Log.With(ctx, func(h *shardlog.Handle) (err error) {
		if err := s.Log.CheckServing(ctx, h.Journal()); err != nil {
			return err
		}
		var seen journal.Position
		for range logReadAttempts {
			host := &storedHost{ctx: ctx, shard: s, log: h.Journal(), id: id, after: s.Log.Latest()}
			page, readErr = s.Type.NewKeeper().(keeper.LogReader).ReadLog(host, s.Type.Wall(), query)
			seen, err = s.Log.LatestVisible(ctx)
			if err != nil {
				return err
			}
			_, refused := errors.AsType[*sharding.EntityError](readErr)
			if readErr == nil || refused || seen == host.after {
				break
			}
		}
		return s.Log.Wait(ctx, seen)
	})
	if err != nil {
		return nil, NotStarted(err)
	}
	if s.Status.Ended() || !s.Status.Serves(id) { // its rows may have been dropped meanwhile
		return nil, NotStarted(shardlog.ErrNotHere)
	}
	return page, readErr
}

// ReadStoredLog reads a page without the entity's Host. The caller waits for the commit of what it has read.
func (s *Shard) ReadStoredLog(
	ctx context.Context, log journal.Log, id string, q keeper.LogQuery,
) (keeper.LogPage, error) {
	host := &storedHost{ctx: ctx, shard: s, log: log, id: id}
	page, err := s.Type.NewKeeper().(keeper.LogReader).ReadLog(host, s.Type.Wall(), keeper.EncodeLog(q))
	if err != nil {
		return keeper.LogPage{}, err
	}
	return keeper.DecodeLog[keeper.LogPage](page)
}

// storedHost is the keeper.Host of one read from the store.
type storedHost struct {
	keeper.Defaults
	ctx   context.Context
	shard *Shard
	log   journal.Log
	id    string
	after journal.Position // the shard's latest record when the read began
}

func (h *storedHost) Rows(from []byte, limit int) ([]sharding.Row, error) {
	return entityRows(h.log.Rows(h.ctx, h.after, h.id, from, limit))
}

func (h *storedHost) Row(key []byte) ([]byte, error) { return keeper.Lookup(h.Rows, key) }

func (*storedHost) Select(keeper.Query) ([]sharding.Row, error) { return nil, errors.ErrUnsupported }

func (h *storedHost) Panicked(value any, stack []byte) {
	t := h.shard.Type
	t.Panicked()
	t.Logger.Error("an entity panicked", "type", t.Name, "shard", h.shard.ID, "entity", h.id,
		"panic", fmt.Sprint(value), "stack", string(stack))
}
