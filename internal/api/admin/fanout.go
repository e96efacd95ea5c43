package admin

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/sharding"
)

// fanOut reaches all nodes, without a leader.
type fanOut struct {
	self  sharding.Member
	peers *peers.Peers
	calls *rpc.Client
}

func newFanOut(c Config) fanOut { return fanOut{self: c.Self, peers: c.Peers, calls: c.Calls} }

// running returns this node and all registered members that are up, ordered by node.
func (a fanOut) running() []sharding.Member {
	members := []sharding.Member{a.self}
	for _, m := range a.peers.Registered() {
		if m.Member.Node != a.self.Node && a.peers.IsUp(m.Member) {
			members = append(members, m.Member)
		}
	}
	slices.SortFunc(members, func(x, y sharding.Member) int { return cmp.Compare(x.Node, y.Node) })
	return members
}

// queryNodes calls a method on this node and on all registered members that are up. Both results are ordered by node.
func queryNodes[T any](ctx context.Context, a fanOut, method string) (replies []T, silent []sharding.NodeID) {
	members := a.running()
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	all, errs := make([]T, len(members)), make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() { errs[i] = a.calls.Query(ctx, m, method, nil, &all[i]) })
	}
	wg.Wait()
	for i, m := range members {
		if errs[i] != nil {
			silent = append(silent, m.Node)
		} else {
			replies = append(replies, all[i])
		}
	}
	return replies, silent
}

// askLeader calls a method without arguments on the leader.
func askLeader[T any](ctx context.Context, calls *rpc.Client, method string) (reply T, err error) {
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	body, err := calls.CallLeader(ctx, method, nil, rpc.Read)
	if err == nil {
		err = cbor.Unmarshal(body, &reply)
	}
	return reply, err
}
