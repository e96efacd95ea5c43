package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The lists of named types are in the Raft log. A backup reads all of them at one point of the log, just before its
// cut. They may exceed one call, so the leader encodes them once, and serves those bytes in parts.

const (
	listPartBytes = 8 << 20
	// namesPerPage is the number of names in a frame, and in an edit of a restore. The largest ones fit into both.
	namesPerPage = 128
)

// List describes the list of a named type.
type List struct {
	Type  sharding.TypeName `cbor:"0,keyasint"`
	Count int               `cbor:"1,keyasint,omitempty"`
	Max   int               `cbor:"2,keyasint,omitempty"` // only in a Survey
	// Names has Count items in a Head. They have frames of their own.
	Names []Name `cbor:"-"`
}

// Name is an item of a List.
type Name struct {
	protocol.NamedShard
	Paused bool            `cbor:"8,keyasint,omitempty"`
	Pin    sharding.NodeID `cbor:"9,keyasint,omitempty"`
	// Measured has its stored figures. An older release ignores them.
	Measured protocol.DeclaredLoad `cbor:"10,keyasint,omitempty"`
}

// HasNames reports whether one of the backup's lists is not empty.
func (h *Head) HasNames() bool {
	return slices.ContainsFunc(h.Lists, func(l List) bool { return l.Count > 0 })
}

// declaresLoad reports whether a name in one of the backup's lists has a load.
func (h *Head) declaresLoad() bool {
	hasLoad := func(n Name) bool { return len(n.Load) > 0 }
	return slices.ContainsFunc(h.Lists, func(l List) bool { return slices.ContainsFunc(l.Names, hasLoad) })
}

func findList(lists []List, t sharding.TypeName) int {
	return slices.IndexFunc(lists, func(l List) bool { return l.Type == t })
}

// listsOf returns Survey.Lists.
func listsOf(state *metadata.State) (lists []List) {
	for _, t := range state.AllTypes() {
		if !t.Named() {
			continue
		}
		l := List{Type: t.Name(), Max: int(t.WorkerSettings().MaxNames)}
		for _, it := range t.Items() {
			if it != nil && !it.Deleted {
				l.Count++
			}
		}
		lists = append(lists, l)
	}
	return lists
}

func namesOf(state *metadata.State) map[sharding.TypeName][]Name {
	names := map[sharding.TypeName][]Name{}
	for _, t := range state.AllTypes() {
		for i, it := range t.Items() {
			if it != nil && !it.Deleted {
				name := Name{it.NamedShard, it.Paused, t.RequestedPin(uint32(i)), measuredLoad(t, uint32(i))}
				names[t.Name()] = append(names[t.Name()], name)
			}
		}
	}
	return names
}

// listPart has encoded lists from an offset. A request has no Bytes, and the first one no Digest.
type listPart struct {
	Digest [sha256.Size]byte `cbor:"0,keyasint"` // of the whole
	Offset int               `cbor:"1,keyasint,omitempty"`
	Bytes  []byte            `cbor:"2,keyasint,omitempty"` // fewer than listPartBytes in the last part
}

// Names implements Cluster.
func (s *Service) Names(ctx context.Context) (names map[sharding.TypeName][]Name, _ error) {
	var whole []byte
	for next := (listPart{}); ; {
		var part listPart
		body, err := cbor.Marshal(next)
		if err == nil {
			err = s.queryLeader(ctx, callNames, body, &part)
		}
		if err != nil {
			return nil, err
		}
		whole = append(whole, part.Bytes...)
		if len(part.Bytes) < listPartBytes {
			err = rpc.Unmarshal(whole, &names)
			return names, err
		}
		next = listPart{Digest: part.Digest, Offset: len(whole)}
	}
}

func (s *Service) serveNames(ctx context.Context, _ transport.Peer, q listPart) ([]byte, error) {
	whole := s.encodedLists.Load()
	if q.Offset == 0 || whole == nil || whole.Digest != q.Digest {
		var names map[sharding.TypeName][]Name
		if s.raft.Leads() && s.raft.ConfirmLeadership(ctx) {
			s.raft.ViewState(func(state *metadata.State) { names = namesOf(state) })
		}
		if names == nil {
			return nil, rpc.ErrNotLeader
		}
		encoded, err := sortedEncoding.Marshal(names)
		if err != nil {
			return nil, err
		}
		whole = &listPart{Digest: sha256.Sum256(encoded), Bytes: encoded}
	}
	if q.Offset != 0 && (whole.Digest != q.Digest || uint(q.Offset) > uint(len(whole.Bytes))) {
		return nil, conflict("run the same command again", "the names have changed while the backup read them")
	}
	q.Digest, q.Bytes = whole.Digest, whole.Bytes[q.Offset:min(q.Offset+listPartBytes, len(whole.Bytes))]
	if len(q.Bytes) < listPartBytes {
		whole = nil
	}
	s.encodedLists.Store(whole)
	return cbor.Marshal(q)
}

var sortedEncoding = mustBuild(cbor.CoreDetEncOptions().EncMode())

// withNames returns Head.Lists.
func (v Survey) withNames(ctx context.Context, c Cluster) (lists []List, _ error) {
	if len(v.Lists) == 0 {
		return nil, nil
	}
	names, err := c.Names(ctx)
	for _, l := range v.Lists {
		lists = append(lists, List{Type: l.Type, Count: len(names[l.Type]), Names: names[l.Type]})
	}
	return lists, err
}

// writeLists writes the frames that follow the head.
func (w *Writer) writeLists(lists []List) error {
	for _, l := range lists {
		for page := range slices.Chunk(l.Names, namesPerPage) {
			if err := w.write(frame{Names: page}); err != nil {
				return err
			}
		}
	}
	return nil
}

// readLists reads and checks what writeLists has written.
func (r *Reader) readLists() error {
	all := 0
	for i := range r.Lists {
		l, size := &r.Lists[i], 0
		all += l.Count
		repeated := findList(r.Lists, l.Type) != i || hasType(r.Types, l.Type)
		if repeated || uint(l.Count) > sharding.MaxShards || all > sharding.MaxAllShards {
			return r.damaged("a list is there twice, or is too long")
		}
		for len(l.Names) < l.Count {
			f, err := r.frame()
			if err != nil {
				return err
			}
			for _, n := range f.Names {
				size += n.ListedSize()
				_, badRule := protocol.ParseNameRule(n.Require)
				if badRule != nil || n.Name == "" || len(n.Name) > protocol.MaxShardName ||
					len(n.Data) > protocol.MaxShardData || n.Load.Check() != nil || n.Measured.Check() != nil {
					err = errors.New("one of its names is invalid")
				}
			}
			l.Names = append(l.Names, f.Names...)
			if len(f.Names) == 0 || len(l.Names) > l.Count || size > protocol.MaxNameBytes {
				err = errors.New("a list does not fit its head")
			}
			if err != nil {
				return r.damaged(err.Error())
			}
		}
	}
	return nil
}
