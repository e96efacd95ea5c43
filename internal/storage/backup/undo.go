package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A restore applies settings and strategies before it knows whether the empty shards can follow them. If it is refused
// after that, it puts back the previous values, in reverse order. It changes only what still has the backup's value,
// and nothing once another restore has begun, whose data may depend on those rules.

// versionOfUndo is the cluster version from which the leader serves callUndo.
const versionOfUndo = 15

// undoRequest is the body of callUndo.
type undoRequest struct {
	// Restore is the latest one from before the refused restore.
	Restore  protocol.Restore `cbor:"0,keyasint"`
	Settings []Setting        `cbor:"1,keyasint,omitempty"` // of the backup
	Previous []Setting        `cbor:"2,keyasint,omitempty"` // of the cluster; one that is absent was as in the files
}

// previousStrategy is what a type ran before a restore.
type previousStrategy struct {
	Strategy
	restored protocol.StrategySpec
}

// prepareUndo returns the function that returns a cluster to the settings of a survey, and to its present strategies.
func (s *Service) prepareUndo(ctx context.Context, h *Head, only []sharding.TypeName, v Survey) func() {
	request := undoRequest{Restore: v.Restore, Settings: h.SettingsFor(only), Previous: v.Settings}
	var strategies []previousStrategy
	for _, g := range h.StrategiesFor(only) {
		active, err := s.Strategies.Active(ctx, g.Type)
		if err != nil || active.Digest == [32]byte{} || sameStrategy(g.Spec, active) {
			continue // applyStrategies reports the error
		}
		_, signatures, _ := s.Strategies.Export(ctx, g.Type, active) // undoStrategy reports a missing module
		previous := Strategy{Type: g.Type, Spec: active, Signatures: signatures}
		strategies = append(strategies, previousStrategy{previous, g.Spec})
	}
	return func() {
		if v.Version < versionOfUndo || len(request.Settings)+len(strategies) == 0 {
			return
		}
		if err := s.undo(ctx, request, strategies); err != nil {
			s.log.Warn("some settings of the refused restore stay in force", "error", err,
				"hint", "see drover cluster set and drover strategy list")
		}
	}
}

func (s *Service) undo(ctx context.Context, request undoRequest, strategies []previousStrategy) error {
	latest, err := s.restoring(ctx)
	if err != nil || request.isOvertakenBy(latest) {
		return err
	}
	var errs []error
	for _, g := range slices.Backward(strategies) {
		errs = append(errs, s.undoStrategy(ctx, g))
	}
	body, err := cbor.Marshal(request)
	if err == nil {
		_, err = s.calls.CallLeader(ctx, callUndo, body, rpc.Policy{Idempotent: true, Check: "drover cluster set"})
	}
	return errors.Join(append(errs, err)...)
}

func (s *Service) undoStrategy(ctx context.Context, g previousStrategy) error {
	active, err := s.Strategies.Active(ctx, g.Type)
	if err != nil || !sameStrategy(g.restored, active) {
		return err
	}
	return s.Strategies.Restore(ctx, g.Type, g.Spec, nil, g.Signatures)
}

// isOvertakenBy reports whether a restore has begun since the request's, and has not been abandoned.
func (q undoRequest) isOvertakenBy(latest protocol.Restore) bool {
	return latest != q.Restore && latest != protocol.Restore{}
}

func (s *Service) serveUndo(ctx context.Context, _ transport.Peer, q undoRequest) ([]byte, error) {
	if !s.raft.Leads() || !s.raft.ConfirmLeadership(ctx) {
		return nil, rpc.ErrNotLeader
	}
	var first error
	for _, setting := range slices.Backward(q.Settings) {
		var request coordinator.Request
		err := rpc.ErrNotLeader // if the server has closed
		s.raft.ViewState(func(state *metadata.State) {
			request, err = q.plan(state, setting, s.lease.TTL(), s.lease.Heartbeat)
		})
		if err == nil && request != nil {
			err = s.raft.Commit(ctx, request)
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

// plan returns what reverts a setting of the backup, or nil if nothing has to change.
func (q undoRequest) plan(
	state *metadata.State, applied Setting, filedTTL, heartbeat time.Duration,
) (coordinator.Request, error) {
	back := Setting{Type: applied.Type, Key: applied.Key}
	if state.Type(back.Type) == nil && back.Key != keyLeaseTTL {
		return nil, nil
	}
	present, known := back.valueIn(state)
	back.Replaces = []string{present}
	isRestored := present == applied.joinedWith(present)
	if !known || !isRestored || q.isOvertakenBy(state.Restoring()) {
		return nil, nil
	}
	i := slices.IndexFunc(q.Previous, func(p Setting) bool { return p.Name() == back.Name() && !p.Inherited })
	filed := back.filedValues(state)
	switch {
	case i >= 0:
		back.Value = q.Previous[i].Value
	case back.Key == keyLeaseTTL:
		back.Value = filedTTL.String()
	case len(filed) > 0:
		back.Value = slices.Max(filed) // a rule rather than none, and the highest min_replicas
	}
	return back.request(state, heartbeat)
}
