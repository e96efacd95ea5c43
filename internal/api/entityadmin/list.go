package entityadmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// A page is built in two rounds. First every host returns its totals and its first stuck entities after the cursor.
// Then the first Limit of all those are asked for their work. A node or an entity that does not reply is named in the
// page, and never fails it. The page is not a snapshot: a shard that moves meanwhile may be missed or counted twice.

// Limits of a page.
const (
	MaxLimit  = spec.MaxStuckLimit // entities
	MaxListed = 20                 // pieces of work of one entity

	replyTimeout = 3 * time.Second  // for one node or entity
	pageTimeout  = 15 * time.Second // after which no further entity is asked, and the page ends early
	maxAsks      = 32               // in flight
)

// Page is a part of the cluster's stuck work.
type Page struct {
	Totals   []Total // by type, of the nodes that replied
	Entities []Entity
	Next     Key // Query.After of the next page; zero: this is the last
	// SilentNodes and SilentEntities are what the page lacks.
	SilentNodes    []SilentNode
	SilentEntities []SilentEntity
}

// Entity is an entity that has stuck work.
type Entity struct {
	Key
	Stuck      int
	Work       []keeper.Work // at most MaxListed
	Unreadable string
}

// SilentNode is a node whose stuck work is unknown.
type SilentNode struct {
	Node   sharding.NodeID
	Reason string
}

// SilentEntity is an entity that has stuck work, and did not reply.
type SilentEntity struct {
	Key
	Reason string
}

// List returns a page of stuck work.
func (a Admin) List(ctx context.Context, q Query) (Page, error) { return a.page(ctx, q, keeper.Stuck) }

// RetryAll ends the backoff of all work of the entities on a page, and returns those entities without their work.
func (a Admin) RetryAll(ctx context.Context, q Query) (Page, error) {
	return a.page(ctx, q, keeper.Retry)
}

func (a Admin) page(ctx context.Context, q Query, op keeper.Op) (Page, error) {
	if !a.Cluster.Joined() { // it would know no hosts, and the page would look empty
		return Page{}, &problem.Error{
			Kind:   problem.Unavailable,
			Detail: "this node is not a member of the cluster at present, so it does not know which nodes to ask",
			Hint:   "ask another node, or wait until drover ready succeeds",
		}
	}
	p, keys := a.summaries(ctx, q)
	entities, errs := a.askAll(ctx, keys[:min(len(keys), q.Limit)], op)
	if asked := len(entities); asked > 0 && asked < len(keys) {
		p.Next = keys[asked-1]
	}
	for i, e := range entities {
		switch {
		case errs[i] != nil:
			p.SilentEntities = append(p.SilentEntities, SilentEntity{keys[i], failureText(errs[i])})
		case e.Stuck > 0: // else its work has finished since the first round
			p.Entities = append(p.Entities, e)
		}
	}
	return p, nil
}

// summaries is the first round. It returns the keys in order.
func (a Admin) summaries(ctx context.Context, q Query) (p Page, keys []Key) {
	hosts := map[sharding.Member]bool{}
	for _, t := range q.Types {
		members, waiting := a.Cluster.Hosts(t)
		for _, m := range members {
			hosts[m] = true
		}
		for node, n := range waiting {
			p.SilentNodes = append(p.SilentNodes,
				SilentNode{node, fmt.Sprintf("shards of type %s wait for its state (%d)", t, n)})
		}
	}
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	totals := map[sharding.TypeName]Total{}
	for m := range hosts {
		wg.Go(func() {
			s, err := a.Cluster.Summary(ctx, m, q)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				p.SilentNodes = append(p.SilentNodes, SilentNode{m.Node, failureText(err)})
				return
			}
			keys = append(keys, s.Keys...)
			for _, t := range s.Totals {
				sum := totals[t.Type]
				totals[t.Type] = Total{Type: t.Type, Work: sum.Work + t.Work, Entities: sum.Entities + t.Entities}
			}
		})
	}
	wg.Wait()
	p.Totals = slices.SortedFunc(maps.Values(totals), func(x, y Total) int { return cmp.Compare(x.Type, y.Type) })
	slices.SortFunc(p.SilentNodes, func(x, y SilentNode) int {
		return cmp.Or(cmp.Compare(x.Node, y.Node), cmp.Compare(x.Reason, y.Reason))
	})
	slices.SortFunc(keys, Key.compare)
	return p, slices.Compact(keys)
}

// askAll is the second round. It asks in order until pageTimeout, and returns the outcomes of those that it has asked.
func (a Admin) askAll(ctx context.Context, keys []Key, op keeper.Op) ([]Entity, []error) {
	entities, errs := make([]Entity, len(keys)), make([]error, len(keys))
	slots, began, asked := make(chan struct{}, maxAsks), time.Now(), 0
	var wg sync.WaitGroup
	for i, k := range keys {
		slots <- struct{}{}
		if i > 0 && (ctx.Err() != nil || time.Since(began) >= pageTimeout) {
			break
		}
		asked++
		wg.Go(func() {
			defer func() { <-slots }()
			r, err := a.request(ctx, k, keeper.Request{Op: op}, replyTimeout)
			entities[i], errs[i] = Entity{Key: k, Stuck: r.Stuck, Unreadable: r.Unreadable}, err
			if op == keeper.Stuck {
				entities[i].Work = slices.Clone(r.Work[:min(len(r.Work), MaxListed)]) // releases the rest
			}
		})
	}
	wg.Wait()
	return entities[:asked], errs[:asked]
}

func failureText(err error) string {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return p.Detail
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Sprintf("it did not reply within %s", replyTimeout)
	}
	return err.Error()
}
