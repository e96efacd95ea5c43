package replica

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// Limits bound what copying takes from a node that serves. A zero limit of a pause is off.
type Limits struct {
	Rate         int64 // bytes a second of all snapshots
	PauseLatency time.Duration
	PauseCPU     int // per cent
	PauseQueue   int
	// DiskQueue returns how many requests wait for the disk.
	DiskQueue func() int
}

const (
	maxPiece = 512 << 10
	// trickle is the bytes a second that go on during a pause. A node that is always too busy has to shed shards too.
	trickle = 1 << 20
)

// A snapshot shares processors and disk with the changes of entities, and gives way to them long before it pauses. Its
// rate falls by a quarter in each step in which a change takes a tenth of PauseLatency, and else grows slowly.
const (
	easeEvery  = 100 * time.Millisecond
	leastShare = 1.0 / 8   // of Rate
	regained   = 1.0 / 100 // in a step
)

// pace says when the next piece of a snapshot may go.
type pace struct {
	Limits
	waits, slow atomic.Int64 // records whose wait was measured since the last look
	strained    atomic.Bool  // since the last step of easing
	sent        atomic.Int64 // bytes, since the start

	mu     sync.Mutex
	free   sharding.Instant // all earlier pieces have had their time then
	paused string           // why
	ceded  float64          // the share of Rate that is not used
	easeAt sharding.Instant
}

// waited records how long a record took to commit.
func (p *pace) waited(d time.Duration) {
	p.waits.Add(1)
	if p.PauseLatency > 0 && d > p.PauseLatency {
		p.slow.Add(1)
	}
	if p.PauseLatency > 0 && d > p.PauseLatency/10 {
		p.strained.Store(true)
	}
}

// ease takes a step if one is due; p.mu is held.
func (p *pace) ease(now sharding.Instant) {
	if now < p.easeAt {
		return
	}
	p.easeAt = now.Add(easeEvery)
	if p.strained.Swap(false) {
		p.ceded = 1 - max((1-p.ceded)*3/4, leastShare)
	} else {
		p.ceded = max(p.ceded-regained, 0)
	}
}

// look begins or ends a pause. cpu is in thousandths.
func (p *pace) look(cpu uint64, copying bool) {
	waits, slow := p.waits.Swap(0), p.slow.Swap(0)
	why := ""
	switch {
	case slow*100 > waits:
		why = fmt.Sprintf("changes take longer than %s (migration.pause_latency)", p.PauseLatency)
	case p.PauseCPU > 0 && cpu > uint64(p.PauseCPU)*10:
		why = fmt.Sprintf("the node uses more than %d %% of its processors (migration.pause_cpu)", p.PauseCPU)
	case copying && p.PauseQueue > 0 && p.DiskQueue() > p.PauseQueue:
		why = fmt.Sprintf("more than %d requests wait for the disk (migration.pause_disk_queue)", p.PauseQueue)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.paused = why
}

// rate returns the current limit in bytes per second, and the reason for a pause.
func (p *pace) rate() (int64, string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.paused != "" {
		return min(p.Rate, trickle), p.paused
	}
	return p.Rate - int64(p.ceded*float64(p.Rate)), ""
}

// turn returns how long a piece has to wait for those before it.
func (p *pace) turn(now sharding.Instant, bytes, rate int64) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ease(now)
	begins := max(p.free, now.Add(-tickEvery)) // a piece that is late may make up for a little
	p.free = begins.Add(time.Duration(bytes) * time.Second / time.Duration(rate))
	return begins.Sub(now)
}

// scan reads a piece of a snapshot, and gives it to the machine when its time has come.
func (s *Store) scan(c replication.Scan) {
	if c.Verify {
		ev := replication.Scanned{Scan: c}
		if err := s.verify(c.Place); err != nil {
			ev.Failure = err.Error()
		}
		s.post(ev)
		return
	}
	rate, _ := s.pace.rate()
	rows, next, err := s.cfg.Disk.Piece(c.Place, c.From, int(min(rate/10+1, maxPiece)))
	ev := replication.Scanned{Scan: c, Rows: rows, Next: next}
	if s.noteDamage(c.Place, err) != nil {
		ev.Failure = err.Error()
	}
	bytes := replication.Size(rows)
	delay := s.pace.turn(s.cfg.Now(), bytes, rate)
	if wait.For(s.ctx, delay) == nil {
		s.pace.sent.Add(bytes)
		s.post(ev)
	}
}

// Sent returns the bytes of snapshots that this node has sent.
func (s *Store) Sent() int64 { return s.pace.sent.Load() }

// Progress describes a join that this node sends.
type Progress struct {
	Place        replication.Place
	Stage        replication.Stage
	Paused       string // why
	Refuses      string // why this node's own store takes no changes
	Bytes, Total int64  // Total is an estimate
	Rate         int64
	Left         *time.Duration // nil: nobody can tell
	Outrun       bool           // more is written than copied
}

// Joins returns the joins that this node is sending. It may wait for the disk.
func (s *Store) Joins() (out []Progress) {
	s.mu.Lock()
	joins := s.machine.Joins()
	s.mu.Unlock()
	for _, j := range joins {
		p := Progress{Place: j.Place, Stage: j.Stage, Bytes: j.Bytes, Rate: int64(j.Rate), Outrun: j.Writes > j.Rate}
		if why := s.Refuses(); why != nil {
			p.Refuses = journal.Cause(why)
		}
		var rest int64
		if j.Stage <= replication.Filling && (j.Bytes == 0 || j.Next != nil) {
			_, p.Paused = s.pace.rate()
			rest = s.cfg.Disk.Size(j.Place, j.Next)
			if read := s.cfg.Disk.Size(j.Place, nil) - rest; read > 0 { // files are compressed
				rest = int64(float64(rest) * float64(j.Bytes) / float64(read))
			}
		}
		p.Total = j.Bytes + rest + j.Backlog
		if left, known := j.Left(rest); known {
			p.Left = &left
		}
		out = append(out, p)
	}
	return out
}
