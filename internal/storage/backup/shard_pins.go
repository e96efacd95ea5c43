package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A restore puts the pins of numbered shards after the names, and never replaces one. A number stands for the same
// keys only under the same layout, so a type with another one gets none. No pin refuses a restore.

// pinsPerPage is the number of pins in one call. Each is an entry of the log.
const pinsPerPage = 128

// versionOfPins is the cluster version from which the leader serves callPutPins.
const versionOfPins = 15

// Pins are those of a type with numbered shards.
type Pins struct {
	Type         sharding.TypeName `cbor:"0,keyasint"`
	Shards       uint32            `cbor:"1,keyasint"`
	KeySeparator string            `cbor:"2,keyasint,omitempty"`
	All          []Pin             `cbor:"3,keyasint"`
}

// Pin is an item of Pins.
type Pin struct {
	_     struct{} `cbor:",toarray"`
	Shard sharding.ShardID
	Node  sharding.NodeID
}

// PinsPage is a part of some Pins that a restore puts.
type PinsPage struct {
	Restore protocol.Restore `cbor:"0,keyasint"`
	Pins    Pins             `cbor:"1,keyasint"`
}

func pinsOf(state *metadata.State) (all []Pins) {
	for _, t := range state.AllTypes() {
		p := Pins{Type: t.Name(), Shards: t.NumShards(), KeySeparator: state.Layout(t.Name()).KeySeparator()}
		for i := range t.NumShards() {
			if node := t.RequestedPin(i); node != "" && !t.Named() {
				p.All = append(p.All, Pin{Shard: sharding.ShardID(i), Node: node})
			}
		}
		if len(p.All) > 0 {
			all = append(all, p)
		}
	}
	return all
}

// fillPins puts the pins of the restored types. Without a choice of types, those include the types without state.
func (r *restore) fillPins(ctx context.Context) error {
	for _, pins := range r.file.Pins {
		if !(Scope{Only: r.only, Except: r.file.Omitted}).Has(pins.Type) || r.version < versionOfPins {
			continue
		}
		for some := range slices.Chunk(pins.All, pinsPerPage) {
			page := PinsPage{Restore: r.id, Pins: pins}
			page.Pins.All = some
			if err := r.cluster.PutPins(ctx, page); err != nil {
				return err
			}
		}
	}
	return nil
}

// PutPins implements Cluster.
func (s *Service) PutPins(ctx context.Context, p PinsPage) error {
	body, err := cbor.Marshal(p)
	if err == nil {
		policy := rpc.Policy{Idempotent: true, Check: "drover cluster restore"}
		_, err = s.calls.CallLeader(ctx, callPutPins, body, policy)
	}
	return err
}

func (s *Service) servePutPins(ctx context.Context, _ transport.Peer, p PinsPage) ([]byte, error) {
	if !s.raft.Leads() || !s.raft.ConfirmLeadership(ctx) {
		return nil, rpc.ErrNotLeader
	}
	var pins []coordinator.PinShard
	var mismatch string
	err := rpc.ErrNotLeader // if the server has closed
	s.raft.ViewState(func(state *metadata.State) { pins, mismatch, err = p.plan(state) })
	if mismatch != "" {
		s.log.Warn("pins of the backup are not restored", "type", p.Pins.Type, "cause", mismatch,
			"hint", "drover shard pin")
	}
	if err != nil {
		return nil, err
	}
	return nil, s.commitPins(ctx, pins)
}

// plan returns the pins that the cluster still lacks, or why none fits.
func (p PinsPage) plan(state *metadata.State) (pins []coordinator.PinShard, mismatch string, _ error) {
	at, t := state.Restoring(), state.Type(p.Pins.Type)
	switch {
	case !at.Same(p.Restore) || at.Stage != protocol.RestoreFilling:
		return nil, "", overtaken()
	case t == nil || t.Named():
		return nil, "this cluster has no such type with numbered shards", nil
	case t.NumShards() != p.Pins.Shards || state.Layout(t.Name()).KeySeparator() != p.Pins.KeySeparator:
		return nil, "the type has another number of shards, or another key separator", nil
	}
	for _, pin := range p.Pins.All {
		if uint32(pin.Shard) < t.NumShards() && t.RequestedPin(uint32(pin.Shard)) == "" {
			// Workers join after the restore, but nodes are there before it.
			pins = append(pins,
				coordinator.PinShard{Type: t.Name(), Shard: pin.Shard, Node: pin.Node, Restored: t.HasWorkers()})
		}
	}
	return pins, "", nil
}

// commitPins skips a pin that the cluster refuses.
func (s *Service) commitPins(ctx context.Context, pins []coordinator.PinShard) error {
	for _, pin := range pins {
		err := s.raft.Commit(ctx, pin)
		isRefused := rpc.HasKind(err, problem.Conflict) || rpc.HasKind(err, problem.UnknownShard) ||
			rpc.HasKind(err, problem.UnknownNode)
		if isRefused {
			s.log.Warn("a pin of the backup is not restored", "type", pin.Type,
				"shard", cmp.Or(pin.Name, fmt.Sprint(pin.Shard)), "cause", problem.Detail(err),
				"hint", "drover shard pin")
		} else if err != nil {
			return err
		}
	}
	return nil
}
