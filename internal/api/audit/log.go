package audit

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/sharding"
)

const (
	// maxDenied is the number of denied requests that are recorded in a minute. Anybody can cause those, and must not
	// be able to crowd out other records.
	maxDenied    = 600
	flushTimeout = time.Second
)

// Log writes the records of one node. Its methods may be called from any goroutine.
type Log struct {
	node    sharding.NodeID
	queue   *logging.Queue
	denied  quota
	skipped atomic.Uint64 // denied requests above maxDenied
}

// NewLog returns a Log that appends to a file. If path is empty it writes to the node's log, regardless of the level.
func NewLog(node sharding.NodeID, path string, log *logging.Queue) *Log {
	to := log.Destination() // with a queue of its own, which other lines cannot fill
	if path != "" {
		to = withFallback{slog.NewJSONHandler(&file{path: path}, nil), log}
	}
	return &Log{node: node, queue: logging.NewQueue(to)}
}

// Write queues a record.
func (l *Log) Write(r Record) {
	if r.Outcome == Denied && !l.denied.take(maxDenied) {
		l.skipped.Add(1)
		return
	}
	_ = l.queue.Handle(context.Background(), r.line(l.node)) // the queue counts failures
}

// Dropped returns the number of records that have not reached their destination.
func (l *Log) Dropped() uint64 { return l.queue.Dropped() + l.skipped.Load() }

// Flush waits briefly for the queued records.
func (l *Log) Flush() { l.queue.Flush(flushTimeout) }

// withFallback passes a record that cannot be written to another handler, with the error.
type withFallback struct {
	slog.Handler
	fallback slog.Handler
}

func (h withFallback) Handle(ctx context.Context, r slog.Record) error {
	err := h.Handler.Handle(ctx, r)
	if err == nil {
		return nil
	}
	r.Level = slog.LevelError
	r.AddAttrs(slog.String("error", "log.audit_file cannot be written: "+err.Error()))
	return errors.Join(err, h.fallback.Handle(ctx, r))
}

// file is opened for each record, so that it can be rotated without a signal.
type file struct {
	path string
	torn bool // the last write has left part of a line
}

func (f *file) Write(line []byte) (int, error) {
	out, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return 0, err
	}
	if f.endsMidLine(out) {
		if _, err := out.WriteString("\n"); err != nil {
			return 0, errors.Join(err, out.Close())
		}
	}
	n, err := out.Write(line)
	f.torn = n > 0 && n < len(line)
	if info, _ := out.Stat(); err == nil && info != nil && info.Mode().IsRegular() { // a pipe cannot be synced
		err = out.Sync()
	}
	return n, errors.Join(err, out.Close())
}

// endsMidLine reads the last byte, since an earlier process may have written it. If it cannot, it goes by f.torn.
func (f *file) endsMidLine(out *os.File) bool {
	info, err := out.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return f.torn
	}
	in, err := os.Open(f.path)
	if err != nil {
		return f.torn
	}
	defer in.Close()
	var last [1]byte
	n, _ := in.ReadAt(last[:], max(info.Size()-1, 0)) // 0 if the file is empty
	return n == 1 && last[0] != '\n'
}

// quota counts in windows of a minute.
type quota struct {
	mu    sync.Mutex
	since time.Time
	used  int
}

func (q *quota) take(limit int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if time.Since(q.since) >= time.Minute {
		q.since, q.used = time.Now(), 0
	}
	q.used++
	return q.used <= limit
}
