package audit

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/sharding"
)

const (
	// maxDenied is the number of denied requests that are recorded in a minute. Anybody can cause those, and must not
	// be able to crowd out other records.
	maxDenied = 600
	// maxGroupBytes bounds the records that wait while a group is written. Each counts recordOverhead and its text.
	maxGroupBytes, recordOverhead = 4 << 20, 512
	// writeTimeout is how long a purge or a shutdown waits for the destination.
	writeTimeout = 10 * time.Second
)

var errBlocked = errors.New("the destination of audit records is blocked")

// Log numbers and writes the records of one node. The records that arrive during a write form the next group, which
// takes one sync. Its methods may be called from any goroutine.
type Log struct {
	node         sharding.NodeID
	log          *logging.Queue
	file         *file // nil if the records go to the log
	positionFile string
	denied       quota
	dropped      atomic.Uint64

	mu      sync.Mutex
	last    position // of the latest record, even if that was dropped
	writing *group   // nil while no goroutine writes
	waiting *group   // nil if no record waits
}

type group struct {
	lines []slog.Record
	bytes int
	last  position
	done  chan struct{}
	err   error // set before done is closed
}

// NewLog returns a Log that appends to a file. If path is empty it writes to the node's log, regardless of the level.
// positionFile carries the numbering over restarts.
func NewLog(node sharding.NodeID, path, positionFile string, log *logging.Queue) *Log {
	l := &Log{node: node, log: log, positionFile: positionFile, last: loadPosition(positionFile)}
	if path != "" {
		l.file = &file{path: path, syncDir: datadir.SyncDir}
	}
	return l
}

// Write queues a record, and never waits.
func (l *Log) Write(r Record) { l.enqueue(r) }

// Commit writes a record, and returns nil once it is synced. After an error, the record may still be written.
func (l *Log) Commit(r Record) error {
	g := l.enqueue(r)
	if g == nil || !g.wait() {
		return errBlocked
	}
	return g.err
}

// Dropped returns the number of records that have not reached their destination.
func (l *Log) Dropped() uint64 { return l.dropped.Load() }

// Flush waits for the queued records, and reports whether the destination has answered in time.
func (l *Log) Flush() bool {
	l.mu.Lock()
	writing, waiting := l.writing, l.waiting
	l.mu.Unlock()
	return (writing == nil || writing.wait()) && (waiting == nil || waiting.wait())
}

func (g *group) wait() bool {
	select {
	case <-g.done:
		return true
	case <-time.After(writeTimeout):
		return false
	}
}

// enqueue returns the record's group, or nil if the record is dropped.
func (l *Log) enqueue(r Record) *group {
	if r.Outcome == Denied && !l.denied.take(maxDenied) {
		l.dropped.Add(1)
		return nil
	}
	r.escape()
	l.mu.Lock()
	defer l.mu.Unlock()
	r.Sequence, r.Previous = l.last.sequence+1, time.Unix(l.last.second, 0).UTC()
	l.last = r.position()
	if l.waiting == nil {
		l.waiting = &group{done: make(chan struct{})}
	}
	g := l.waiting
	g.last = l.last
	if g.bytes >= maxGroupBytes {
		l.dropped.Add(1)
		return nil
	}
	line := r.line(l.node)
	g.lines, g.bytes = append(g.lines, line), g.bytes+recordOverhead
	for a := range line.Attrs {
		g.bytes += len(a.Value.String())
	}
	if l.writing == nil {
		l.writing, l.waiting = g, nil
		go l.writeGroups(g)
	}
	return g
}

func (l *Log) writeGroups(g *group) {
	for g != nil {
		g.err = l.write(g.lines)
		if g.err != nil {
			l.dropped.Add(uint64(len(g.lines)))
		}
		g.last.save(l.positionFile)
		close(g.done)
		l.mu.Lock()
		g = l.waiting
		l.writing, l.waiting = g, nil
		l.mu.Unlock()
	}
}

// write passes the lines that the file does not take to the node's log, with the error.
func (l *Log) write(lines []slog.Record) error {
	if l.file == nil {
		return writeAndSync(l.log.Destination(), lines) // past the queue, which other lines can fill
	}
	err := l.file.append(lines)
	if err != nil {
		for _, line := range lines {
			line.Level = slog.LevelError
			line.AddAttrs(slog.String("error", "log.audit_file cannot be written: "+err.Error()))
			_ = l.log.Handle(context.Background(), line) // the queue counts failures
		}
	}
	return err
}

func writeAndSync(to slog.Handler, lines []slog.Record) error {
	for _, line := range lines {
		if err := to.Handle(context.Background(), line); err != nil {
			return err
		}
	}
	if f, ok := to.(interface{ Sync() error }); ok {
		return f.Sync()
	}
	return nil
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
