package backup

import (
	"context"
	"io"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// RestoreHeld is Restore, and holds the cluster's effects, alarms, feeds and scheduled backups. The hold begins with
// the restore's first entry, so a restore that is refused because the cluster has state holds nothing.
func (s *Service) RestoreHeld(ctx context.Context, from io.Reader, only ...sharding.TypeName) error {
	v, err := s.Survey(ctx)
	if err != nil {
		return err
	}
	if v.Version < protocol.VersionOfRecovery { // older nodes would ignore the hold
		return conflict("run drover cluster upgrade", "a hold needs cluster version %d, and version %d is active",
			protocol.VersionOfRecovery, v.Version)
	}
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
	r.Held = h.held && r.Do == doUnseal
	return h.Cluster.Ask(ctx, node, r)
}
