package backup

import (
	"context"
	"errors"
	"io"
	"math"
	"time"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// HoldCause explains the hold of NeedsHold.
const HoldCause = "the restore holds the cluster, because the backup is from before cluster version 14 and has " +
	"overdue work, whose effects would run again under new keys"

// ErrNeedsHold refuses a restore of only some types that needs a hold and has not asked for one.
var ErrNeedsHold = errors.New("the backup is from before cluster version 14 and has overdue work, so it needs a " +
	"hold, which also stops the workers, effects, alarms and feeds of all other types, and scheduled backups")

// NeedsHold reports whether a restore of the types in only, or else of all, must hold the cluster. Before
// cluster version 14, a handler that ran a second time gave its effects new keys. So the hold is needed if the backup
// is that old, and has work that the old cluster may have run since. A salvaged backup already has its outcome.
func (s *Summary) NeedsHold(now time.Time, only []sharding.TypeName) bool {
	for name, due := range s.due { // unordered: any will do
		if due <= now.UnixNano() && (Scope{Only: only}).Has(name) {
			return true
		}
	}
	return false
}

// noteWork collects what NeedsHold needs.
func (s *Summary) noteWork(t sharding.TypeName, row Row) {
	if s.Version >= protocol.VersionOfSafeDefaults || s.Salvaged || row.Entity == "" {
		return
	}
	due := keeper.DueAt(row.Key, row.Value)
	if earliest, found := s.due[t]; due == math.MaxInt64 || found && earliest <= due {
		return
	}
	if s.due == nil {
		s.due = map[sharding.TypeName]int64{}
	}
	s.due[t] = due
}

// RestoreHeld is Restore, and holds workers, effects, alarms, feeds and scheduled backups. The hold begins with
// the restore's first entry, so a restore that is refused because the cluster has state holds nothing.
func (s *Service) RestoreHeld(ctx context.Context, from io.Reader, only ...sharding.TypeName) error {
	return s.restore(ctx, &holding{Cluster: s}, from, only)
}

// holding adds the hold to the steps of a restore.
type holding struct {
	Cluster
	held bool // the log has it
}

func (h *holding) Advance(ctx context.Context, to protocol.Restore) error {
	to.Hold = true
	err := h.Cluster.Advance(ctx, to)
	h.held = h.held || err == nil
	return err
}

func (h *holding) Ask(ctx context.Context, node sharding.Member, r Request) (Page, error) {
	r.Held = r.Held || h.held && r.Do == doUnseal
	return h.Cluster.Ask(ctx, node, r)
}
