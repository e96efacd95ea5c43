package backup

import (
	"context"
	"fmt"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A restore begins only if its lists are empty, and puts the names last in the stage of filling, when the whole backup
// has been verified. One edit has a name with its rule and its pause, so no name starts where or when it must not. A
// name that the list has by then stays as it is, so the step can be repeated, and overwrites nothing.

// NamesPage is a part of a List that a restore puts.
type NamesPage struct {
	Restore protocol.Restore  `cbor:"0,keyasint"`
	Type    sharding.TypeName `cbor:"1,keyasint"`
	Names   []Name            `cbor:"2,keyasint"`
}

// chooseLists returns the backup's lists of the types in only, or else all. It refuses a cluster without room for one.
func (r *restore) chooseLists(v Survey, only []sharding.TypeName) (lists []List, _ error) {
	for _, l := range r.file.Lists {
		switch i := findList(v.Lists, l.Type); {
		case !(Scope{Only: only}).Has(l.Type):
		case i < 0:
			return nil, conflict("add that [[type]] to node.toml, with worker.named = true, or name only the other "+
				"types with --type", "the backup has the named type %q, and this cluster does not", l.Type)
		case l.Count > v.Lists[i].Max:
			return nil, conflict("raise its shards in node.toml",
				"the backup has %d names of %s, and this cluster permits %d", l.Count, l.Type, v.Lists[i].Max)
		default:
			lists = append(lists, l)
		}
	}
	return lists, nil
}

func (r *restore) checkListsEmpty(v Survey) error {
	for _, l := range v.Lists {
		if l.Count > 0 && findList(r.lists, l.Type) >= 0 {
			return conflict(fmt.Sprintf("to keep them, name only the other types with --type; otherwise stop what "+
				"edits the list, and empty it with drover shard sync %s /dev/null --delete --confirm", l.Type),
				"type %s already has names in this cluster", l.Type)
		}
	}
	return nil
}

func (r *restore) fillLists(ctx context.Context) error {
	for _, l := range r.lists {
		for names := range slices.Chunk(l.Names, namesPerPage) {
			if err := r.cluster.PutNames(ctx, NamesPage{r.id, l.Type, names}); err != nil {
				return err
			}
		}
	}
	return nil
}

// PutNames implements Cluster.
func (s *Service) PutNames(ctx context.Context, p NamesPage) error {
	body, err := cbor.Marshal(p)
	if err == nil {
		policy := rpc.Policy{Idempotent: true, Check: "drover cluster restore"}
		_, err = s.calls.CallLeader(ctx, callPutNames, body, policy)
	}
	return err
}

func (s *Service) servePutNames(ctx context.Context, _ transport.Peer, p NamesPage) ([]byte, error) {
	if !s.raft.Leads() || !s.raft.ConfirmLeadership(ctx) {
		return nil, rpc.ErrNotLeader
	}
	var edit protocol.EditNames
	var pins []coordinator.PinShard
	err := rpc.ErrNotLeader // if the server has closed
	s.raft.ViewState(func(state *metadata.State) { edit, pins, err = p.plan(state) })
	if err == nil && len(edit.Put) > 0 {
		err = s.raft.Commit(ctx, coordinator.EditNames{Body: edit, Options: protocol.EditOptions{Restored: true}})
	}
	if err != nil {
		return nil, err
	}
	return nil, s.commitPins(ctx, pins)
}

// plan returns what the cluster still lacks of a page.
func (p NamesPage) plan(state *metadata.State) (edit protocol.EditNames, pins []coordinator.PinShard, _ error) {
	at, t := state.Restoring(), state.Type(p.Type)
	if !at.Same(p.Restore) || at.Stage != protocol.RestoreFilling {
		return edit, nil, overtaken()
	}
	if t == nil {
		return edit, nil, conflict("add it to node.toml again", "type %s has been dropped", p.Type)
	}
	edit.Type = p.Type
	for _, n := range p.Names {
		i, unknown := t.FindName(n.Name)
		isNew := unknown.Code != ""
		if isNew {
			edit.Put = append(edit.Put, n.NamedShard)
		}
		if isNew && len(n.Measured) > 0 && state.Version() >= protocol.VersionOfStoredFigures {
			edit.Measured = append(edit.Measured, protocol.MeasuredName{Name: n.Name, Figures: n.Measured})
		}
		if isNew && n.Paused {
			edit.Pause = append(edit.Pause, n.Name)
		}
		if n.Pin != "" && (isNew || t.RequestedPin(i) == "") {
			pins = append(pins, coordinator.PinShard{Type: p.Type, Name: n.Name, Node: n.Pin, Restored: true})
		}
	}
	return edit, pins, nil
}
