package logging

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	// queueBytes bounds the lines that wait for the destination: about 10 000 ordinary ones.
	queueBytes = 4 << 20
	// lineOverhead and attrOverhead approximate the memory of a record and of an attribute, without their text.
	lineOverhead = 320
	attrOverhead = 48
)

// Queue is a log handler that never waits for its destination. A pipe that nobody reads would otherwise stop every
// goroutine that logs, including those that renew leases.
//
// Lines keep their order. When the queue is full, new lines are dropped and counted, and a warning takes their place.
// One goroutine calls the destination, and runs only while there are lines.
type Queue struct {
	next slog.Handler
	*backlog
}

// backlog is shared by a Queue and the handlers that are derived from it.
type backlog struct {
	root slog.Handler // for the warning about dropped lines

	mu      sync.Mutex
	lines   []queuedLine
	bytes   int           // of lines, and of those that are being written
	idle    chan struct{} // closed when the writing goroutine ends; nil while there is none
	gap     uint64        // lines dropped since the last queued one
	dropped uint64
}

type queuedLine struct {
	ctx    context.Context
	to     slog.Handler
	record slog.Record
	bytes  int
}

// NewQueue puts a queue in front of a handler. It returns the handler itself if that is a Queue.
func NewQueue(next slog.Handler) *Queue {
	if q, ok := next.(*Queue); ok {
		return q
	}
	return &Queue{next, &backlog{root: next}}
}

// Destination returns the handler behind the queue.
func (q *Queue) Destination() slog.Handler { return q.next }

// Enabled implements slog.Handler.
func (q *Queue) Enabled(ctx context.Context, l slog.Level) bool { return q.next.Enabled(ctx, l) }

// WithAttrs implements slog.Handler.
func (q *Queue) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &Queue{q.next.WithAttrs(attrs), q.backlog}
}

// WithGroup implements slog.Handler.
func (q *Queue) WithGroup(name string) slog.Handler { return &Queue{q.next.WithGroup(name), q.backlog} }

// Handle implements slog.Handler.
func (q *Queue) Handle(ctx context.Context, r slog.Record) error {
	line := queuedLine{
		ctx: context.WithoutCancel(ctx), to: q.next, bytes: lineOverhead + len(r.Message),
		record: slog.NewRecord(r.Time, r.Level, r.Message, r.PC),
	}
	r.Attrs(func(a slog.Attr) bool {
		line.record.AddAttrs(snapshot(a, &line.bytes))
		return true
	})
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes > 0 && q.bytes+line.bytes > queueBytes {
		q.gap++
		q.dropped++
		return nil
	}
	q.reportGap()
	q.lines = append(q.lines, line)
	q.bytes += line.bytes
	if q.idle == nil {
		q.idle = make(chan struct{})
		go q.write()
	}
	return nil
}

// reportGap queues the warning that stands for dropped lines. b.mu is held.
func (b *backlog) reportGap() {
	if b.gap == 0 {
		return
	}
	r := slog.NewRecord(time.Now(), slog.LevelWarn, "log lines were dropped, because the log was not read in time", 0)
	r.AddAttrs(slog.Uint64("lines", b.gap))
	b.lines, b.gap = append(b.lines, queuedLine{ctx: context.Background(), to: b.root, record: r}), 0
}

func (b *backlog) write() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.lines) > 0 {
		line := b.lines[0]
		b.lines[0], b.lines = queuedLine{}, b.lines[1:]
		b.mu.Unlock()
		err := line.to.Handle(line.ctx, line.record)
		b.mu.Lock()
		b.bytes -= line.bytes
		if err != nil {
			b.dropped++
		}
		if len(b.lines) == 0 {
			b.reportGap()
		}
	}
	close(b.idle)
	b.idle, b.lines = nil, nil
}

// Dropped returns the number of lines that found the queue full, or that the destination failed to write.
func (b *backlog) Dropped() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.dropped
}

// Flush waits until the queue is empty, and reports whether that happened within the timeout.
func (b *backlog) Flush(timeout time.Duration) bool {
	b.mu.Lock()
	idle := b.idle
	b.mu.Unlock()
	if idle == nil {
		return true
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-idle:
		return true
	case <-timer.C:
		return false
	}
}
