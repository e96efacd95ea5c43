package split

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// Attempt fills a child and switches to it, on the node that owns both shards. The child's epoch identifies it.
//
//  1. It empties the child, which may have rows of an earlier attempt.
//  2. It mirrors the parent's new records, and then scans the parent. A scanned row is older than any mirrored one, so
//     it is skipped if its key has been mirrored, also as a deletion.
//  3. Once the child has almost caught up, it pauses the departing entities between two messages. If a handler takes
//     too long, they resume, and the pause is tried again with more patience.
//  4. It stops them, and waits until their last records are committed in both shards.
//  5. It requests the switch. From then on only the replicated log ends the freeze, because the request may commit
//     at any time.
//
// The parent has all state until the switch, so any failure before step 5 just aborts the attempt.
type Attempt struct {
	cfg   Config
	now   sharding.Instant
	out   []Command
	phase phase

	mirrored  map[digest]struct{} // the keys of mirrored rows, until the scan ends
	scanWaits bool                // for ContinueScan
	pending   []replication.Row
	bytes     int64 // of pending
	writing   bool  // a Write is in flight
	wroteAt   sharding.Instant
	lag       time.Duration // what the last Write took

	pauses  int              // that have failed
	dueAt   sharding.Instant // of the next pause or request
	request protocol.SplitStep
}

// Config configures an Attempt.
type Config struct {
	Child   layout.Child
	Epoch   sharding.Epoch // of the child
	Initial uint32
	Off     Mutations
}

// Mutations names the rules that a mutation test can take out of a split.
type Mutations struct {
	SkipMirrored bool // copy a scanned row although its key was mirrored
	Freeze       bool // request the switch as soon as the child has caught up
	StayFrozen   bool // resume if the log does not decide soon
	Wipe         bool // keep the rows of an earlier attempt
	AbortOnLoss  bool // go on after a log has failed
}

type phase uint8

const (
	wiping phase = iota
	scanning
	catchingUp
	pausing
	stopping
	flushing
	requested
	aborting
	ended
)

const (
	// MaxWrite bounds the bytes of a record of copied rows, unless a single row has more.
	MaxWrite = 512 << 10
	// maxPending and maxMirrored bound an attempt's memory, to about 64 MiB and 160 MiB.
	maxPending  = 64 << 20
	maxMirrored = 4 << 20
	// rowOverhead is about what a pending row takes besides its content.
	rowOverhead = 64

	maxLag        = 20 * time.Millisecond
	firstPatience = 150 * time.Millisecond
	maxPatience   = 10 * time.Second
	repeatEvery   = 250 * time.Millisecond
)

// Event is something that happens to an Attempt.
type Event interface{ event() }

// Events.
type (
	// Ticked carries the time. The first one starts the attempt.
	Ticked struct{}
	// Wiped answers Wipe.
	Wiped struct{}
	// Appended is a record that the parent has appended, in the order of each entity.
	Appended struct{ Rows []replication.Row }
	// Scanned has the next rows of the parent. The scan then waits for ContinueScan, unless they are the last.
	Scanned struct {
		Rows []replication.Row
		Last bool
	}
	// Written answers Write.
	Written struct{}
	// Paused answers Pause. Unless OK, the patience has run out, or a burst of tells has arrived.
	Paused struct{ OK bool }
	// Stopped answers Stop.
	Stopped struct{}
	// Failed says that a command has failed, or that one of the two shards has restarted.
	Failed struct{ Why string }
	// Decided says that the map shows the switch, or the end of the attempt.
	Decided struct{ Switched bool }
)

func (Ticked) event()   {}
func (Wiped) event()    {}
func (Appended) event() {}
func (Scanned) event()  {}
func (Written) event()  {}
func (Paused) event()   {}
func (Stopped) event()  {}
func (Failed) event()   {}
func (Decided) event()  {}

// Command is something that an Attempt wants done.
type Command interface{ command() }

// Commands.
type (
	// Wipe commits the marker and deletes all other rows of the child.
	Wipe struct{ Marker Marker }
	// Scan reports each further record of the parent as Appended, and then reads all its rows as of one moment.
	Scan struct{}
	// ContinueScan answers Scanned.
	ContinueScan struct{}
	// Write commits rows to the child.
	Write struct{ Rows []replication.Row }
	// Pause lets the departing entities begin no message, and waits until none of them is handling one. It may
	// first wait for them to work off a backlog.
	Pause struct{ Timeout time.Duration }
	// Stop takes the paused entities out of memory, and waits until all records of the parent are committed. Their
	// messages stay queued.
	Stop struct{}
	// Resume ends a pause. The parent restarts the entities that have work due.
	Resume struct{}
	// Request sends a step to the leader.
	Request struct{ Step protocol.SplitStep }
	// Switch passes the queued messages to the child.
	Switch struct{}
)

func (Wipe) command()         {}
func (Scan) command()         {}
func (ContinueScan) command() {}
func (Write) command()        {}
func (Pause) command()        {}
func (Stop) command()         {}
func (Resume) command()       {}
func (Request) command()      {}
func (Switch) command()       {}

// NewAttempt returns an attempt that has not started.
func NewAttempt(cfg Config) *Attempt { return &Attempt{cfg: cfg} }

// Step takes one event and returns what is to be done, in order.
func (a *Attempt) Step(at sharding.Instant, ev Event) []Command {
	a.now, a.out = max(a.now, at), nil
	if a.phase == ended {
		return nil
	}
	switch ev := ev.(type) {
	case Wiped:
		a.wiped()
	case Appended:
		a.mirror(ev.Rows)
	case Scanned:
		a.scanned(ev)
	case Written:
		a.writing, a.lag = false, a.now.Sub(a.wroteAt)
	case Paused:
		a.paused(ev.OK)
	case Stopped:
		if a.phase == stopping {
			a.phase = flushing
		}
	case Failed:
		if !a.cfg.Off.AbortOnLoss {
			a.abort(ev.Why)
		}
	case Decided:
		a.decided(ev.Switched)
	}
	a.advance()
	return a.out
}

func (a *Attempt) do(c Command) { a.out = append(a.out, c) }

func (a *Attempt) wiped() {
	if a.phase == wiping {
		a.phase, a.writing, a.mirrored = scanning, false, map[digest]struct{}{}
		a.do(Scan{})
	}
}

func (a *Attempt) mirror(rows []replication.Row) {
	if a.phase == wiping || a.phase >= requested {
		return
	}
	for _, r := range rows {
		if NeededBy(a.cfg.Child)(r) {
			if a.enqueue(r); a.phase == scanning {
				a.mirrored[digestOf(r)] = struct{}{}
			}
		}
	}
	switch {
	case a.bytes > maxPending:
		a.abort(fmt.Sprintf("the new shard is more than %d MiB behind the writes", maxPending>>20))
	case len(a.mirrored) > maxMirrored:
		a.abort(fmt.Sprintf("more than %d different rows were written during the copy", maxMirrored))
	}
}

func (a *Attempt) scanned(ev Scanned) {
	if a.phase != scanning {
		return
	}
	for _, r := range ev.Rows {
		if !NeededBy(a.cfg.Child)(r) {
			continue
		}
		if _, newer := a.mirrored[digestOf(r)]; !newer || a.cfg.Off.SkipMirrored {
			a.enqueue(r)
		}
	}
	if a.scanWaits = !ev.Last; ev.Last {
		a.phase, a.mirrored = catchingUp, nil
	}
}

func (a *Attempt) enqueue(r replication.Row) {
	a.pending, a.bytes = append(a.pending, r), a.bytes+SizeOf(r)
}

func (a *Attempt) paused(ok bool) {
	switch {
	case a.phase != pausing:
	case ok:
		a.phase = stopping
		a.do(Stop{})
	default:
		a.phase, a.dueAt = catchingUp, a.now.Add(4*a.patience())
		a.pauses++
		a.do(Resume{})
	}
}

// patience doubles after every second failure, so that slow handlers delay a split but do not prevent it.
func (a *Attempt) patience() time.Duration {
	return min(firstPatience<<min(a.pauses/2, 10), maxPatience)
}

func (a *Attempt) abort(why string) {
	if a.phase >= requested {
		return
	}
	if a.phase >= pausing {
		a.do(Resume{})
	}
	a.ask(aborting, protocol.SplitStep{To: protocol.SplitNone, Why: why})
}

func (a *Attempt) ask(next phase, step protocol.SplitStep) {
	step.Child, step.Epoch = a.cfg.Child.ID, a.cfg.Epoch
	a.phase, a.request, a.dueAt, a.wroteAt = next, step, a.now, a.now
	a.mirrored, a.pending, a.bytes = nil, nil, 0
}

func (a *Attempt) decided(switched bool) {
	if switched {
		a.do(Switch{})
	} else if a.phase >= pausing && a.phase != aborting {
		a.do(Resume{})
	}
	a.phase, a.mirrored, a.pending = ended, nil, nil
}

// advance issues the commands that the present state calls for.
func (a *Attempt) advance() {
	switch {
	case a.phase == wiping && a.cfg.Off.Wipe:
		a.wiped()
	case a.phase == wiping && !a.writing:
		a.writing = true
		a.do(Wipe{Marker{Initial: a.cfg.Initial}})
	case a.phase == scanning && a.scanWaits && a.bytes < MaxWrite:
		a.scanWaits = false
		a.do(ContinueScan{})
	case a.phase == catchingUp && a.now >= a.dueAt && a.caughtUp():
		if a.phase = pausing; a.cfg.Off.Freeze {
			a.phase = flushing
		} else {
			a.do(Pause{Timeout: a.patience()})
		}
	case a.phase == requested && a.cfg.Off.StayFrozen && a.now.Sub(a.wroteAt) > firstPatience:
		a.phase = aborting
		a.do(Resume{})
	}
	if a.phase < requested && !a.writing && len(a.pending) > 0 {
		a.write()
	}
	if a.phase == flushing && !a.writing {
		a.ask(requested, protocol.SplitStep{To: protocol.SplitSwitched})
	}
	if (a.phase == requested || a.phase == aborting) && a.now >= a.dueAt {
		a.dueAt = a.now.Add(repeatEvery)
		a.do(Request{a.request})
	}
}

// caughtUp reports whether one more commit brings the child up to date. That commit should be quick, unless even small
// ones are not.
func (a *Attempt) caughtUp() bool {
	return !a.writing && a.bytes <= MaxWrite && (a.lag <= maxLag || a.bytes <= MaxWrite/2)
}

func (a *Attempt) write() {
	n, size := 0, int64(0)
	for ; n < len(a.pending) && (n == 0 || size+SizeOf(a.pending[n]) <= MaxWrite); n++ {
		size += SizeOf(a.pending[n])
	}
	a.do(Write{a.pending[:n:n]})
	if a.pending, a.bytes = a.pending[n:], a.bytes-size; len(a.pending) == 0 {
		a.pending = nil
	}
	a.writing, a.wroteAt = true, a.now
}

// SizeOf returns about the memory that a row takes.
func SizeOf(r replication.Row) int64 {
	return int64(len(r.Entity)+len(r.Key)+len(r.Value)) + rowOverhead
}

// digest stands for a row's entity and key, which may have kilobytes.
type digest [16]byte

func digestOf(r replication.Row) digest {
	text := binary.AppendUvarint(make([]byte, 0, 128), uint64(len(r.Entity)))
	sum := sha256.Sum256(append(append(text, r.Entity...), r.Key...))
	return digest(sum[:16])
}
