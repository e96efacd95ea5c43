package node

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/httpapi"
	"github.com/droverhq/drover/internal/problem"
	"github.com/droverhq/drover/internal/swap"
	"github.com/droverhq/drover/internal/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
	"github.com/droverhq/drover/sharding/region"
)

// statsPatience is how long a region may take to tell its entities; without it the answer is partial.
const statsPatience = time.Second

// Shards implements httpapi.Cluster.
func (a api) Shards(ctx context.Context, t sharding.TypeName) (httpapi.ShardsView, error) {
	n := a.n
	if n.stopping.Load() {
		return httpapi.ShardsView{}, &problem.Error{
			Kind:   problem.Left,
			Detail: "this node is leaving the cluster: its map is old",
		}
	}
	shards, rev := n.data.Records(t)
	if shards == nil {
		p := &problem.Error{Kind: problem.UnknownType, Detail: fmt.Sprintf("the cluster knows no type %q yet", t)}
		for _, k := range a.Types() {
			p.Known = append(p.Known, string(k))
		}
		return httpapi.ShardsView{}, p
	}
	var hosts []sharding.Member
	members := n.peers.Registered()
	for _, m := range members {
		if slices.Contains(m.Hosts, t) {
			hosts = append(hosts, m.Member)
		}
	}
	stats := n.shardStats(ctx, t, hosts)
	names := n.storeNames()
	view := httpapi.ShardsView{
		Type:     t,
		Revision: rev,
		Warnings: n.cutOff(),
		Regions:  n.regionViews(t, members, ownedBy(shards), stats),
		Rows: func(yield func(*httpapi.ShardView) bool) {
			var row httpapi.ShardView
			var entities int
			for s := range homes(shards) {
				row = httpapi.ShardView{
					Shard:       s.Shard,
					Node:        whereIs(*s),
					Incarnation: s.Owner.Incarnation,
					Epoch:       s.Epoch,
					State:       s.Shown().String(),
					Local:       s.Owner == n.self,
					Standby:     names.standby(s),
				}
				if of, answered := stats[s.Owner]; answered {
					entities, row.Resident = of.next(s)
					row.Entities = &entities
				} else {
					row.Stale = true
				}
				if !yield(&row) {
					return
				}
			}
		},
	}
	for _, page := range shards {
		view.NumShards += uint32(len(page))
	}
	return view, nil
}

// homes goes through the shards that have a home, by number.
func homes(shards region.Records) iter.Seq[*protocol.ShardRecord] {
	return func(yield func(*protocol.ShardRecord) bool) {
		for _, page := range shards {
			for i := range page {
				if r := &page[i]; r.Epoch > 0 && r.State != protocol.Unassigned && !yield(r) {
					return
				}
			}
		}
	}
}

// ownedBy counts the shards of each member.
func ownedBy(shards region.Records) map[sharding.Member]int {
	owned := map[sharding.Member]int{}
	for r := range homes(shards) {
		owned[r.Owner]++
	}
	return owned
}

// regionViews gives the regions of a type, by node.
func (n *Node) regionViews(t sharding.TypeName, members []protocol.MemberRecord, owned map[sharding.Member]int,
	stats map[sharding.Member]*statsOf) []httpapi.RegionView {
	views := []httpapi.RegionView{}
	left, states := map[sharding.Member]bool{}, n.memberStates()
	for _, m := range n.peers.Members() {
		left[m.Identity()] = states(m) == httpapi.MemberLeft
	}
	for _, m := range members {
		if left[m.Member] && owned[m.Member] == 0 { // its region is on the way out
			continue
		}
		isProxy := slices.Contains(m.Proxies, t)
		if !isProxy && !slices.Contains(m.Hosts, t) {
			continue
		}
		r := httpapi.RegionView{
			Node:        m.Member.Node,
			Incarnation: m.Member.Incarnation,
			Proxy:       isProxy,
			Shards:      owned[m.Member],
		}
		if of, answered := stats[m.Member]; answered {
			count := 0
			for _, st := range of.list {
				count += st.Entities
			}
			r.Entities = &count
		} else {
			r.Stale = !isProxy
		}
		views = append(views, r)
	}
	slices.SortFunc(views, func(x, y httpapi.RegionView) int { return cmp.Compare(x.Node, y.Node) })
	return views
}

// statsOf is what runs on a node of one type, by shard, for one reader.
type statsOf struct {
	list []shardStats
	at   int
}

// next tells how many entities a shard has, and whether it runs. The shards are asked for in order.
func (of *statsOf) next(s *protocol.ShardRecord) (entities int, resident bool) {
	for of.at < len(of.list) && of.list[of.at].Shard < s.Shard {
		of.at++
	}
	if of.at == len(of.list) || of.list[of.at].Shard != s.Shard || of.list[of.at].Epoch != s.Epoch {
		return 0, false
	}
	return of.list[of.at].Entities, true
}

// shardStats asks every host of a type what runs there; one that does not answer in time is left out.
func (n *Node) shardStats(ctx context.Context, t sharding.TypeName,
	hosts []sharding.Member) map[sharding.Member]*statsOf {
	ctx, cancel := context.WithTimeout(ctx, statsPatience)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	out := map[sharding.Member]*statsOf{}
	for _, m := range hosts {
		wg.Go(func() {
			list, err := n.statsFrom(ctx, t, m)
			if err != nil {
				n.log.Debug("a region did not tell its shards", "of", m, "error", err)
				return
			}
			mu.Lock()
			out[m] = &statsOf{list: list}
			mu.Unlock()
		})
	}
	wg.Wait()
	return out
}

// statsFrom gives what runs on a node of one type, in order.
func (n *Node) statsFrom(ctx context.Context, t sharding.TypeName, m sharding.Member) (list []shardStats, err error) {
	if m == n.self {
		n.inTurn(func() { list = n.statsHere(t) })
		return list, nil
	}
	body, err := n.callMember(ctx, m, callShardStats, []byte(t))
	if err != nil {
		return nil, err
	}
	n.inTurn(func() {
		err = callDecoding.Unmarshal(body, &list)
		byShard := func(a, b shardStats) int { return cmp.Compare(a.Shard, b.Shard) }
		if !slices.IsSortedFunc(list, byShard) { // whoever sent them may do as it likes
			slices.SortFunc(list, byShard)
		}
	})
	return list, err
}

// inTurn works on a list of all shards of a type. One is worked on at a time, however many are asked for: the others
// wait here, and heartbeats find a processor. f waits for nothing.
func (n *Node) inTurn(f func()) {
	n.listing.Lock()
	defer n.listing.Unlock()
	f()
}

// explanation is what the leader knows of a shard.
type explanation struct {
	Record   protocol.ShardRecord `cbor:"0,keyasint"`
	Decision protocol.Decision    `cbor:"1,keyasint"`
	Reason   string               `cbor:"2,keyasint"`
	Pin      sharding.NodeID      `cbor:"3,keyasint"`
	// Strategy is the source of the one that decided, where it is in force or among those that were before.
	Strategy string `cbor:"4,keyasint,omitempty"`
}

// serveExplain tells why a shard is where it is, on the leader.
func (n *Node) serveExplain(_ context.Context, _ transport.Peer, ts typeShard) ([]byte, error) {
	if !n.leads() {
		return nil, errNotLeader
	}
	var e explanation
	var shards uint32
	var known, inRange bool
	n.plane.View(func() {
		s := n.machine.State()
		if shards, known = s.NumShards(ts.Type); !known {
			return
		}
		x, ok := s.Explain(ts.Type, ts.Shard)
		inRange = ok
		v, _ := s.Strategy(ts.Type)
		e = explanation{
			Record:   x.Record,
			Decision: x.Decision,
			Reason:   cmp.Or(x.Reason, x.Decision.Reason),
			Pin:      x.Pin,
			Strategy: sourceOfDecision(x.Decision.Digest, v),
		}
	})
	switch {
	case !known:
		return nil, &problem.Error{
			Kind:   problem.UnknownType,
			Detail: fmt.Sprintf("the cluster has no type %q", ts.Type),
		}
	case !inRange:
		return nil, &problem.Error{
			Kind:   problem.UnknownShard,
			Detail: fmt.Sprintf("type %q has the shards 0 to %d", ts.Type, shards-1),
		}
	}
	return cbor.Marshal(e)
}

// Explain implements httpapi.Cluster.
func (a api) Explain(ctx context.Context, t sharding.TypeName, s sharding.ShardID) (httpapi.ExplainView, error) {
	body, err := cbor.Marshal(typeShard{t, s})
	if err != nil {
		return httpapi.ExplainView{}, err
	}
	out, err := a.n.callLeader(ctx, callExplain, body)
	if err != nil {
		return httpapi.ExplainView{}, err
	}
	var e explanation
	if err := callDecoding.Unmarshal(out, &e); err != nil {
		return httpapi.ExplainView{}, fmt.Errorf("explain: %w", err)
	}
	return httpapi.ExplainView{
		Type:     t,
		Shard:    s,
		Node:     whereIs(e.Record),
		Epoch:    e.Record.Epoch,
		State:    e.Record.Shown().String(),
		Pinned:   e.Pin,
		Standby:  a.n.storeNames().standby(&e.Record),
		Cause:    e.Decision.Cause,
		Reason:   e.Reason,
		Verdict:  e.Decision.Verdict,
		Digest:   digestText(e.Decision.Digest),
		Record:   digestText(e.Decision.Record),
		Strategy: swap.SourceOf(e.Strategy, e.Decision.Digest),
		Pass:     e.Decision.Pass,
	}, nil
}

// whereIs gives the node of a shard: its owner, or the one that it waits for.
func whereIs(s protocol.ShardRecord) sharding.NodeID {
	if s.State == protocol.Waiting {
		return s.Source.Node
	}
	return s.Owner.Node
}

type typeShard struct {
	Type  sharding.TypeName `cbor:"0,keyasint"`
	Shard sharding.ShardID  `cbor:"1,keyasint"`
}

type shardStats struct {
	Shard    sharding.ShardID `cbor:"0,keyasint"`
	Epoch    sharding.Epoch   `cbor:"1,keyasint"`
	Entities int              `cbor:"2,keyasint"`
}

// shardHolds is what a node has of a shard. Entity ids are any bytes, so they are no CBOR text.
type shardHolds struct {
	Epoch    sharding.Epoch `cbor:"0,keyasint"` // 0: nothing runs
	Entities int            `cbor:"1,keyasint"`
	IDs      [][]byte       `cbor:"2,keyasint,omitempty"`
}

// serveShard tells what runs here of a shard.
func (n *Node) serveShard(_ context.Context, _ transport.Peer, ts typeShard) ([]byte, error) {
	var h shardHolds
	for _, s := range n.data.Stats(ts.Type) {
		if s.Shard != ts.Shard {
			continue
		}
		h.Epoch, h.Entities = s.Epoch, s.Entities
		ids := n.data.EntityIDs(ts.Type, ts.Shard)
		for _, id := range ids[:min(len(ids), sharding.MaxStatsIDs)] {
			h.IDs = append(h.IDs, []byte(id))
		}
	}
	return cbor.Marshal(h)
}

// serveShardStats tells what runs here of a type.
func (n *Node) serveShardStats(_ context.Context, _ transport.Peer, typ []byte) ([]byte, error) {
	var body []byte
	var err error
	n.inTurn(func() { body, err = cbor.Marshal(n.statsHere(sharding.TypeName(typ))) })
	return body, err
}

func (n *Node) statsHere(t sharding.TypeName) []shardStats {
	all := n.data.Stats(t)
	out := make([]shardStats, len(all))
	for i, s := range all {
		out[i] = shardStats{s.Shard, s.Epoch, s.Entities}
	}
	return out
}
