package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cli/command"
)

// Each edit of a sync has the revision that the previous one has left, so after the last one the list equals the input.
// If the revision is refused, the sync lists the names again. It goes on if all that differs was yet to be sent: a
// name was paused meanwhile, or the reply to its own edit was lost. Otherwise another has undone or added something.

const (
	// syncRetryFor is how long an edit is repeated while there is no leader, or deleted shards have yet to make room.
	syncRetryFor = 2 * time.Minute
	// maxSyncPlans is how often a sync goes on after its revision was refused.
	maxSyncPlans = 5
)

var errListChanged = command.WithHint(errors.New("another sync or edit has changed the list meanwhile"),
	"run it again, or give each source of names its own --prefix")

// syncSender sends the edits of a sync.
type syncSender struct {
	client *client.Client
	query  spec.NamesQuery
	wanted []syncItem

	edits    []spec.EditRequest // not done yet
	revision string             // of the list that they apply to; empty if the leader's release has none
}

func (s *syncSender) send(ctx context.Context) error {
	for done, plans := 0, 0; len(s.edits) > 0; {
		err := s.sendNext(ctx)
		refusal, isRefusal := errors.AsType[*client.Error](err)
		switch {
		case err == nil:
			done++
		case isRefusal && refusal.Kind() == problem.Conflict && plans < maxSyncPlans:
			plans++
			err = s.planAgain(ctx, err)
		}
		if err != nil {
			return fmt.Errorf("%d of %s are done, and another sync continues from there: %w", done,
				command.Counted(done+len(s.edits), "edit"), err)
		}
	}
	return nil
}

func (s *syncSender) sendNext(ctx context.Context) error {
	r := s.edits[0]
	if s.revision != "" {
		r.Revision, r.Prefix = s.revision, s.query.Prefix
	}
	for deadline := time.Now().Add(syncRetryFor); ; {
		v, err := client.Call(ctx, s.client, spec.EditNames, r)
		if err == nil {
			s.edits, s.revision = s.edits[1:], v.Revision
		}
		if !isUnavailable(err) || time.Now().After(deadline) {
			return err
		}
		if err := wait.For(ctx, time.Second); err != nil {
			return err
		}
	}
}

// planAgain replaces the edits after a conflict, or returns why the sync ends.
func (s *syncSender) planAgain(ctx context.Context, conflict error) error {
	list, err := allNames(ctx, s.client, s.query)
	if err != nil {
		return err
	}
	if s.revision == "" || list.Revision == s.revision { // it has another cause
		return conflict
	}
	edits, report, err := planSync(list, s.wanted)
	if err != nil {
		return err
	}
	unsent := map[string]bool{}
	for _, r := range s.edits {
		for _, name := range r.Names() {
			unsent[name] = true
		}
	}
	for _, name := range slices.Concat(report.Created, report.Changed, report.Deleted) {
		if !unsent[name] {
			return errListChanged
		}
	}
	s.edits, s.revision = edits, list.Revision
	return nil
}
