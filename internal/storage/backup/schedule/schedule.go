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
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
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
	// maxDeletions limits what one backup replaces, so that a wrong clock or a long outage leaves older ones.
	maxDeletions = 10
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

	Take   func(context.Context, io.Writer) error
	Raft   Log
	Logger *slog.Logger

	last    protocol.BackupRecord // this node's latest success, which the log may lack
	delay   time.Duration
	retryAt time.Time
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

// step takes a backup if one is due. It goes on if this node loses the leadership meanwhile.
func (s *Schedule) step(ctx context.Context) {
	if ctx.Err() != nil || !s.Raft.Leads() || time.Now().Before(s.retryAt) {
		return
	}
	var cluster string
	var latest coordinator.Backups
	s.Raft.ViewState(func(state *coordinator.State) {
		if id, created := state.ClusterID(); created && state.Version() >= protocol.VersionOfBackupRecords {
			cluster, latest = id.String(), state.Backups()
		}
	})
	now := time.Now()
	if cluster == "" || !latest.Outdated && (s.covers(latest.Success, now) || s.covers(s.last, now)) {
		return
	}
	r := protocol.BackupRecord{Location: s.To.Path(""), Name: location.Name(now, cluster), Began: now.UnixMilli()}
	err := s.To.Write(ctx, r.Name, func(to io.Writer) error { return s.Take(ctx, counter{to, &r.Bytes}) })
	switch {
	case err != nil && ctx.Err() != nil: // this node is shutting down, and the next leader takes it
		return
	case err != nil:
		s.delay = min(max(2*s.delay, firstRetry), lastRetry, s.Every)
		s.retryAt, r.Error, r.Bytes = time.Now().Add(s.delay), describe(err), 0
		s.Logger.Warn("a scheduled backup has failed", "to", r.Location, "error", r.Error, "retry", s.delay)
	default:
		s.last, s.delay = r, 0
		s.Logger.Info("a scheduled backup is complete", "backup", s.To.Path(r.Name), "bytes", r.Bytes)
		if err := s.tidy(ctx, cluster, latest.Success, now); err != nil {
			r.Warning = err.Error()
			s.Logger.Warn("the location of the backups needs attention", "to", r.Location, "error", err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	if err := s.Raft.Commit(ctx, coordinator.RecordBackup{Body: r}); err != nil {
		s.retryAt = time.Now().Add(max(s.delay, firstRetry))
		s.Logger.Info("the outcome of a backup is not recorded, so the next leader takes another", "error", err)
	}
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

// tidy follows a successful backup. It deletes the cluster's expired backups, and the remains of interrupted ones.
func (s *Schedule) tidy(ctx context.Context, cluster string, previous protocol.BackupRecord, began time.Time) error {
	backups, err := s.To.List(ctx)
	if err != nil {
		return fmt.Errorf("old backups are not deleted: %w", err)
	}
	var problems []error
	isPrevious := func(e location.Entry) bool { return e.Name == previous.Name }
	if previous.Location == s.To.Path("") && !slices.ContainsFunc(backups, isPrevious) {
		problems = append(problems, fmt.Errorf("the backup before this one, %s, is not there: check that all "+
			"coordinators share the location", previous.Name))
	}
	expired := slices.DeleteFunc(backups, func(e location.Entry) bool {
		return e.Cluster != cluster || e.Name == s.last.Name || s.Keep == 0 || began.Sub(e.Began) < s.Keep
	})
	for _, e := range expired[:min(len(expired), maxDeletions)] {
		if err := s.To.Remove(ctx, e.Name); err != nil {
			problems = append(problems, fmt.Errorf("old backups are not deleted: %w", err))
			break
		}
	}
	if err := s.To.RemoveUnfinished(ctx, cluster, began); err != nil {
		problems = append(problems, fmt.Errorf("interrupted backups are not deleted: %w", err))
	}
	return errors.Join(problems...)
}

// describe leaves out a hint, which is written for an operator who has run a command.
func describe(err error) string {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return p.Detail
	}
	return err.Error()
}

// counter counts what is written.
type counter struct {
	to    io.Writer
	bytes *uint64
}

func (c counter) Write(p []byte) (int, error) {
	n, err := c.to.Write(p)
	*c.bytes += uint64(n)
	return n, err
}
