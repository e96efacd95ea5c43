package httpapitest

import (
	"cmp"
	"context"
	"fmt"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/watch"
	"github.com/droverhq/drover/sharding"
)

// ReadLog implements httpapi.LogReader. Every log has the positions 3 to 6, and a page has at most two entries.
func (n *Node) ReadLog(_ context.Context, t sharding.TypeName, _ string, q keeper.LogQuery) (keeper.LogPage, error) {
	p := keeper.LogPage{First: 3, Last: 6, After: q.After}
	for at := p.First; at <= p.Last; at++ {
		if at > q.After && at < cmp.Or(q.Before, keeper.LogEnd) {
			p.Entries = append(p.Entries, contract.Entry{Position: at, Value: fmt.Appendf(nil, "\"\u009b%dJ\"", at)})
		}
	}
	if most := min(len(p.Entries), cmp.Or(q.Limit, 2), 2); q.Backward {
		p.Entries = p.Entries[len(p.Entries)-most:]
	} else {
		p.Entries = p.Entries[:most]
	}
	return p, n.stored(t)
}

// FollowLog implements httpapi.LogReader. A follower gets one page, and then the node is unavailable.
func (n *Node) FollowLog(t sharding.TypeName, id string, from watch.Start) (watch.Follower, error) {
	p, err := n.ReadLog(context.Background(), t, id, from.Query)
	more := make(chan struct{})
	close(more)
	return &follower{&watch.Batch{
		After: min(max(p.After, p.First-1), p.Last), Trimmed: p.After < p.First-1 && !from.Oldest,
		Entries: p.Entries, More: more,
	}}, err
}

type follower struct{ batch *watch.Batch }

func (f *follower) Next(context.Context) (b watch.Batch, err error) {
	if f.batch == nil {
		return b, &problem.Error{Kind: problem.Unavailable, Detail: "this node is stopping"}
	}
	b, f.batch = *f.batch, nil
	return b, nil
}

func (*follower) Close() {}
