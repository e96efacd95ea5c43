package consensus

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/logging"
)

// faults records what cannot be written because the disk is full or hangs. A disk that hangs reports no error, so a
// write that exceeds timeout is a fault until it finishes. The methods are safe for concurrent use.
type faults struct {
	logger   *slog.Logger
	timeout  time.Duration
	closing  <-chan struct{} // closed when raft is about to end: from then on nobody waits for the disk
	limit    logging.Limiter
	now      [faultKinds]atomic.Pointer[error]
	failedAt atomic.Pointer[time.Time] // of the latest logFault
}

type faultKind uint8

const (
	logFault faultKind = iota
	voteFault
	snapshotFault
	markFault
	faultKinds
)

// String names the thing for logs and for GET /readyz.
func (k faultKind) String() string {
	return [...]string{"the raft log", "raft's term and vote", "a raft snapshot", "the raft log's marker file"}[k]
}

// effect is what follows while it lasts.
func (k faultKind) effect() string {
	switch k {
	case snapshotFault:
		return "the raft log grows until a snapshot is written"
	case markFault:
		return "damage to the newest entries may not be noticed at the next start"
	default:
		return "this server keeps its log, but cannot lead or vote"
	}
}

// errNoAnswer means that the disk hangs: it neither finishes a write nor refuses it.
var errNoAnswer = errors.New("the disk has not answered")

func newFaults(l *slog.Logger, timeout time.Duration, closing <-chan struct{}) *faults {
	return &faults{
		logger:  l,
		timeout: timeout,
		closing: closing,
		limit:   logging.Limiter{Every: repeatEvery},
	}
}

// note records the outcome of a write, and returns err. It logs a change, and periodically a fault that lasts.
func (f *faults) note(k faultKind, err error) error {
	if err == nil {
		if f.now[k].Swap(nil) != nil {
			f.logger.Info(k.String() + " can be written again")
		}
		return nil
	}
	if k == logFault {
		f.failedAt.Store(new(time.Now()))
	}
	f.now[k].Store(&err)
	hint := "free space on the disk of data_dir"
	if errors.Is(err, errNoAnswer) {
		hint = "check the disk of data_dir and the kernel log"
	}
	if ok, hidden := f.limit.Pass(k.String() + hint); ok {
		f.logger.Warn(k.String()+" cannot be written", "error", err, "repeated", hidden, "effect", k.effect(),
			"hint", hint+": the write is retried, and no restart is needed")
	}
	return err
}

// noAnswer is the error of a write that takes too long.
func (f *faults) noAnswer() error { return fmt.Errorf("%w for %s", errNoAnswer, f.timeout) }

// current returns the most serious fault that keeps this server from leading or voting, or nil.
func (f *faults) current() error {
	for k := range snapshotFault {
		if err := f.now[k].Load(); err != nil {
			return fmt.Errorf("%s cannot be written: %w; %s", k, *err, k.effect())
		}
	}
	return nil
}

// begin starts a write in a goroutine of its own, because a write that hangs cannot be called back.
func begin(write func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- write() }()
	return done
}

// await waits for a write, for as long as it takes, and tells meanwhile if the disk hangs. Where raft is about to end
// it gives up a disk that hangs, with errClosing. It notes an error; whether a success ends the fault is for the
// caller to say.
func (f *faults) await(k faultKind, write <-chan error) error {
	late := time.NewTimer(f.timeout)
	defer late.Stop()
	hangs, closing := false, f.closing
	for !hangs || closing != nil {
		select {
		case err := <-write:
			if err != nil || hangs {
				_ = f.note(k, err)
			}
			return err
		case <-late.C:
			hangs = true
			_ = f.note(k, f.noAnswer()) // again and again, as what lasts is repeated in the log
			late.Reset(f.timeout)
		case <-closing:
			closing = nil
		}
	}
	return errClosing
}

var errClosing = errors.New("this raft server is shutting down")
