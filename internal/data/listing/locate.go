package listing

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
)

// window asks the leader for the next Size shards that may have state.
type window struct {
	Type    sharding.TypeName `cbor:"0,keyasint"`
	First   sharding.ShardID  `cbor:"1,keyasint"`
	Size    int               `cbor:"2,keyasint"`
	Attempt int               `cbor:"3,keyasint,omitempty"` // selects another node for a shared store
}

// locations says who can list the shards of a window. A shard before End that is not mentioned has no state.
type locations struct {
	NumShards uint32           `cbor:"0,keyasint"`
	End       sharding.ShardID `cbor:"1,keyasint"` // the first shard after the window
	Sources   []source         `cbor:"2,keyasint,omitempty"`
	Failed    []failure        `cbor:"3,keyasint,omitempty"`
	Shared    bool             `cbor:"4,keyasint,omitempty"` // the store is a database that every host can read
}

type source struct {
	Node   sharding.Member    `cbor:"0,keyasint"`
	Shards []sharding.ShardID `cbor:"1,keyasint"` // ascending
}

// locate runs on the leader. It allocates no shard: a database is read without an owner, and elsewhere a shard that
// neither has an owner nor waits for one has no state.
func locate(s *coordinator.State, w window) (locations, error) {
	n, known := s.NumShards(w.Type)
	switch {
	case !known:
		return locations{}, &problem.Error{
			Kind: problem.Unavailable, Detail: fmt.Sprintf("no node has registered the type %q yet", w.Type),
		}
	case uint32(w.First) >= n:
		return locations{}, &problem.Error{
			Kind:   problem.BadRequest,
			Detail: fmt.Sprintf("the cursor does not belong to a list of type %q", w.Type),
			Hint:   "pass the value of next from the previous page",
		}
	case s.Restoring().UnderWay() && s.Restoring().Covers(w.Type):
		return locations{}, &problem.Error{
			Kind:   problem.Unavailable,
			Detail: "a backup is being restored",
			Hint:   "the restore has to finish first; if it was interrupted, run drover cluster restore again",
		}
	}
	store := s.Persistence(w.Type)
	out := locations{NumShards: n, Shared: store != "" && store != protocol.PersistEmbedded}
	var reader sharding.Member
	if out.Shared {
		reader = hostOf(s, w)
	}
	size := min(w.Size, maxWindow)
	for out.End = w.First; uint32(out.End) < n && size > 0; out.End++ {
		r, _ := s.Shard(w.Type, out.End)
		switch {
		case out.Shared && reader.IsZero():
			out.Failed = append(out.Failed, failure{out.End, "no node hosts the type"})
		case out.Shared:
			out.add(reader, out.End)
		case r.State == protocol.Waiting:
			why := fmt.Sprintf("it waits for node %s, which has its state", r.Source.Node)
			out.Failed = append(out.Failed, failure{out.End, why})
		case r.Owner.IsZero():
			continue
		default:
			out.add(r.Owner, out.End)
		}
		size--
	}
	return out, nil
}

func (l *locations) add(node sharding.Member, shard sharding.ShardID) {
	i := slices.IndexFunc(l.Sources, func(s source) bool { return s.Node == node })
	if i < 0 {
		i, l.Sources = len(l.Sources), append(l.Sources, source{Node: node})
	}
	l.Sources[i].Shards = append(l.Sources[i].Shards, shard)
}

// hostOf returns a member that hosts the type, or zero.
func hostOf(s *coordinator.State, w window) sharding.Member {
	hosts := slices.DeleteFunc(s.Members(), func(m protocol.MemberRecord) bool {
		return !slices.Contains(m.Hosts, w.Type)
	})
	if len(hosts) == 0 {
		return sharding.Member{}
	}
	return hosts[uint(w.Attempt)%uint(len(hosts))].Member
}
