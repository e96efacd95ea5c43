// Package schedule takes one backup of the cluster in each interval, and deletes old ones.
//
// The leader does the work, and puts each outcome into the Raft log. So its successor knows whether the present
// interval has its backup, and every coordinator can report the last success and the last failure. If a leader fails
// between completing a backup and recording it, that interval gets a second one.
//
// Intervals are multiples of their length since the Unix epoch, so an hourly backup begins on the hour.
package schedule

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
)

const (
	poll = time.Second
	// The delay after a failure doubles from firstRetry, up to lastRetry or the interval.
	firstRetry, lastRetry = 5 * time.Second, 10 * time.Minute
	recordTimeout         = 10 * time.Second
	// shutdownTimeout is how long a shutdown waits for a backup to give up. A network file system may hang.
	shutdownTimeout = 5 * time.Second
)

// Log is the replicated log. The other methods are called only if Leads is true.
type Log interface {
	Leads() bool
	ViewState(func(*coordinator.State))
	Commit(context.Context, coordinator.Request) error
}

// Schedule is the [backup] table of a coordinator, and what it needs to follow that.
type Schedule struct {
	To    *location.Location
	Every time.Duration
	Keep  time.Duration // 0: for ever

	Now    func() time.Time // the cluster's time of day, which a step of this node's clock does not reach
	Take   func(context.Context, io.Writer) error
	Raft   Log
	Logger *slog.Logger

	last        protocol.BackupRecord // this node's latest success, which the log may lack
	restore     protocol.Restore      // the latest restore when last began
	outgrown    int64                 // the size at which an upload has run out of parts
	undeletable map[string]bool       // the backups whose latest deletion has failed
	delay       time.Duration
	retryAt     time.Time
}

// Run takes backups while this node leads, until ctx ends.
func (s *Schedule) Run(ctx context.Context) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(poll)
		defer tick.Stop()
		for ; ctx.Err() == nil; s.step(ctx) {
			select {
			case <-ctx.Done():
			case <-tick.C:
			}
		}
	}()
	<-ctx.Done()
	select {
	case <-ended:
	case <-time.After(shutdownTimeout):
	}
}

// status is what the schedule needs of the replicated state.
type status struct {
	coordinator.Backups
	cluster string // empty if backups cannot be scheduled yet
	restore protocol.Restore
}

func (s *Schedule) status() (st status) {
	s.Raft.ViewState(func(state *coordinator.State) {
		if id, created := state.ClusterID(); created && state.Version() >= protocol.VersionOfBackupRecords {
			st = status{Backups: state.Backups(), cluster: id.String(), restore: state.Restoring()}
		}
	})
	return st
}

func (s *Schedule) isDue(st status, now time.Time) bool {
	taken := s.covers(st.Success, now) || s.covers(s.last, now) && s.restore == st.restore
	return st.cluster != "" && (st.Outdated || !taken)
}

// step takes a backup if one is due. It goes on if this node loses the leadership meanwhile.
func (s *Schedule) step(ctx context.Context) {
	if ctx.Err() != nil || !s.Raft.Leads() || time.Now().Before(s.retryAt) {
		return
	}
	st := s.status()
	if !s.isDue(st, s.Now()) {
		return
	}
	var problems []string
	if st.Failing || s.delay > 0 { // the location may be full
		problems = s.cleanUp(ctx, st, s.Now())
	}
	now := s.Now()
	r, head, err := s.take(ctx, st, now)
	switch {
	case err != nil && ctx.Err() != nil: // this node is shutting down, and the next leader takes it
		return
	case err != nil:
		s.delay = min(max(2*s.delay, firstRetry), lastRetry, s.Every)
		s.retryAt, r.Error, r.Bytes = time.Now().Add(s.delay), problem.Detail(err), 0
		s.Logger.Warn("a scheduled backup has failed", "to", r.Location, "error", r.Error, "retry", s.delay)
	default:
		s.last, s.restore, s.delay, problems = r, st.restore, 0, nil
		s.Logger.Info("a scheduled backup is complete", "backup", s.To.Path(r.Name), "bytes", r.Bytes)
		if len(head.Omitted) > 0 {
			problems = append(problems, fmt.Sprintf("the backup omits the removed types %s: add each to node.toml "+
				"again, or delete it with drover cluster drop-type", head.Omitted))
		}
		problems = append(problems, s.cleanUp(ctx, s.status(), now)...)
		if r.Number == 0 && s.status().restore != st.restore {
			return // a restore has overlapped, and without a number the log cannot tell that the backup is outdated
		}
	}
	r.Warning = strings.Join(problems, "; ")
	if r.Warning != "" {
		s.Logger.Warn("the scheduled backups need attention", "to", r.Location, "warning", r.Warning)
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	if err := s.Raft.Commit(ctx, coordinator.RecordBackup{Body: r}); err != nil {
		s.retryAt = time.Now().Add(max(s.delay, firstRetry))
		s.Logger.Info("the outcome of a backup is not recorded, so the next leader takes another", "error", err)
	}
}

// take writes one backup. The record has a name even if it fails.
func (s *Schedule) take(ctx context.Context, st status, now time.Time) (protocol.BackupRecord, backup.Head, error) {
	r := protocol.BackupRecord{Location: s.To.Path(""), Name: location.Name(now, st.cluster), Began: now.UnixMilli()}
	// A directory that has had backups and is gone was probably on a volume that is no longer mounted.
	isNew := st.Success.Location != r.Location && s.last.Name == ""
	if err := s.To.Prepare(isNew); err != nil {
		return r, backup.Head{}, err
	}
	taking, cancel := context.WithCancel(ctx)
	from, to := io.Pipe()
	var taker sync.WaitGroup
	taker.Go(func() { to.CloseWithError(s.Take(taking, to)) })
	defer taker.Wait()
	defer cancel()
	defer from.Close()

	e, head, whole, err := location.Identify(from, now, st.cluster)
	if err != nil {
		return r, head, err
	}
	r.Name, r.Number, r.Omitted = e.Name, e.Number, uint32(len(head.Omitted))
	err = s.To.Expect(max(int64(st.Success.Bytes), s.outgrown)).Write(ctx, r.Name, func(to io.Writer) error {
		n, err := io.Copy(to, whole)
		r.Bytes = uint64(n)
		return err
	})
	if errors.Is(err, location.ErrTooLarge) {
		s.outgrown = int64(r.Bytes)
	}
	return r, head, err
}

// Warning returns what needs attention besides a failure, or "".
func Warning(latest coordinator.Backups) string {
	if latest.Failing && latest.Failure.Warning != "" {
		return latest.Failure.Warning
	}
	return latest.Success.Warning
}

// Present returns the latest outcomes, without a success in another location than To.
func (s *Schedule) Present(latest coordinator.Backups) coordinator.Backups {
	if latest.Success.Location != s.To.Path("") {
		latest.Success = protocol.BackupRecord{}
	}
	return latest
}

// covers reports whether a backup is that of the present interval. So is one from a predecessor whose clock was a
// little ahead.
func (s *Schedule) covers(r protocol.BackupRecord, now time.Time) bool {
	every := s.Every.Milliseconds()
	return r.Location == s.To.Path("") && r.Began/every >= now.UnixMilli()/every && r.Began-now.UnixMilli() < every
}
