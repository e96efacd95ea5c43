package entityadmin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// host has the sorted ids of a node's stuck entities, each with two pieces of work.
type host map[sharding.TypeName][]string

func (h host) StuckWork(t sharding.TypeName) (int, int) { return 2 * len(h[t]), len(h[t]) }

func (h host) StuckEntities(t sharding.TypeName, after string, limit int) []string {
	ids := slices.DeleteFunc(slices.Clone(h[t]), func(id string) bool { return id <= after })
	return ids[:min(len(ids), limit)]
}

// cluster has a node "dead" that never replies, and a node "old" that does not know the call, if hosts names them.
type cluster struct {
	hosts   map[sharding.NodeID]host
	waiting map[sharding.NodeID]int
	reply   func(context.Context, Key, keeper.Request) (keeper.Report, error)
	alone   bool
}

func (c cluster) Joined() bool { return !c.alone }

func (c cluster) Hosts(sharding.TypeName) (members []sharding.Member, waiting map[sharding.NodeID]int) {
	for name := range c.hosts {
		members = append(members, sharding.Member{Node: name})
	}
	return members, c.waiting
}

func (c cluster) Summary(ctx context.Context, m sharding.Member, q Query) (Summary, error) {
	switch m.Node {
	case "dead":
		<-ctx.Done()
		return Summary{}, ctx.Err()
	case "old":
		return Summary{}, errors.New("it runs another release")
	}
	return overWire(Summarize(c.hosts[m.Node], overWire(q))), nil
}

func (cluster) Mailbox(context.Context, Key) (Mailbox, error) {
	return Mailbox{}, errors.New("it runs another release")
}

func overWire[T any](v T) (out T) {
	b, err := cbor.Marshal(v)
	if err := errors.Join(err, cbor.Unmarshal(b, &out)); err != nil {
		panic(err)
	}
	return out
}

func (c cluster) Ask(ctx context.Context, k Key, payload []byte) ([]byte, error) {
	var r keeper.Request
	if err := json.Unmarshal(payload[1:], &r); err != nil {
		return nil, err
	}
	report, err := c.reply(ctx, k, r)
	b, _ := json.Marshal(report)
	return append([]byte{byte(sharding.FormatJSON)}, b...), err
}

func stuck(context.Context, Key, keeper.Request) (keeper.Report, error) {
	return keeper.Report{Stuck: 50, Work: make([]keeper.Work, 50)}, nil
}

func list(t *testing.T, c cluster, q Query) Page {
	p, err := Admin{Cluster: c}.List(t.Context(), q)
	require.NoError(t, err)
	return p
}

// Pages of any size list each entity once and in order, even one that two nodes report during a move.
func TestPaging(t *testing.T) {
	c := cluster{reply: stuck, hosts: map[sharding.NodeID]host{
		"a": {"t": {"\x00", "b", "d"}, "t2": {"a"}},
		"b": {"t": {"a/\xff", "b", "\xff"}, "u": {"a", "z"}},
	}}
	want := []Key{
		{"t", "\x00"}, {"t", "a/\xff"}, {"t", "b"}, {"t", "d"}, {"t", "\xff"}, {"t2", "a"}, {"u", "a"}, {"u", "z"},
	}
	totals := []Total{{"t", 12, 6}, {"t2", 2, 1}, {"u", 4, 2}}
	for limit := 1; limit <= len(want)+1; limit++ {
		q, pages := Query{Types: []sharding.TypeName{"none", "t", "t2", "u"}, Limit: limit}, 0
		var got []Key
		for more := true; more; more = q.After != (Key{}) {
			p := list(t, c, q)
			assert.Equal(t, totals, p.Totals)
			for _, e := range p.Entities {
				got = append(got, e.Key)
				assert.Len(t, e.Work, MaxListed)
			}
			var err error
			q.After, err = ParseCursor(p.Next.Cursor())
			require.NoError(t, err)
			pages++
		}
		assert.Equal(t, want, got, "limit %d", limit)
		assert.Equal(t, (len(want)+limit-1)/limit, pages, "limit %d", limit)
	}
}

func TestPageNamesWhatItLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster{
			hosts:   map[sharding.NodeID]host{"a": {"t": {"fine", "hangs", "recovered"}}, "dead": nil, "old": nil},
			waiting: map[sharding.NodeID]int{"gone": 3},
			reply: func(ctx context.Context, k Key, r keeper.Request) (keeper.Report, error) {
				switch k.ID {
				case "hangs":
					<-ctx.Done()
					return keeper.Report{}, ctx.Err()
				case "recovered":
					return keeper.Report{Work: []keeper.Work{}}, nil
				}
				return stuck(ctx, k, r)
			},
		}
		q := Query{Types: []sharding.TypeName{"t"}, Limit: 10}
		p := list(t, c, q)
		assert.Equal(t, []SilentNode{
			{"dead", "it did not reply within 3s"},
			{"gone", "shards of type t wait for its state (3)"},
			{"old", "it runs another release"},
		}, p.SilentNodes)
		require.Len(t, p.SilentEntities, 1)
		assert.Equal(t, "hangs", p.SilentEntities[0].ID)
		require.Len(t, p.Entities, 1)
		assert.Equal(t, "fine", p.Entities[0].ID)

		c.alone = true
		_, err := Admin{Cluster: c}.List(t.Context(), q)
		assert.ErrorContains(t, err, "not a member")
	})
}

// If every entity hangs, few are asked at once, and the page ends early with a cursor at the last one that was asked.
func TestPageIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ids []string
		for i := range MaxLimit {
			ids = append(ids, fmt.Sprintf("%04d", i))
		}
		var mu sync.Mutex
		var running, peak int
		count := func(n int) {
			mu.Lock()
			defer mu.Unlock()
			running += n
			peak = max(peak, running)
		}
		p := list(t, cluster{
			hosts: map[sharding.NodeID]host{"a": {"t": ids}},
			reply: func(ctx context.Context, _ Key, _ keeper.Request) (keeper.Report, error) {
				count(1)
				defer count(-1)
				<-ctx.Done()
				return keeper.Report{}, ctx.Err()
			},
		}, Query{Types: []sharding.TypeName{"t"}, Limit: MaxLimit})
		assert.Equal(t, 32, peak)
		require.Len(t, p.SilentEntities, 5*32)
		assert.Equal(t, Key{"t", "0159"}, p.Next)
	})
}

func TestSkipWaitsForTheReceiver(t *testing.T) {
	report := func(open int, work ...keeper.Work) keeper.Report {
		return keeper.Report{Open: open, Work: append([]keeper.Work{}, work...)}
	}
	noWork := &sharding.EntityError{Code: keeper.CodeNoWork}
	skipping := report(1, keeper.Work{Number: 7, Status: "skipping"})
	for name, tc := range map[string]struct {
		later    keeper.Report
		retryErr error
		done     bool
	}{
		"confirmed":          {later: report(0), done: true},
		"answer is parked":   {later: report(1, keeper.Work{Number: 7, Kind: "answer", Status: "parked"}), done: true},
		"never confirmed":    {later: skipping},
		"truncated and open": {later: report(2000)},
		"truncated and gone": {later: report(2000), retryErr: noWork, done: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := cluster{reply: func(_ context.Context, _ Key, r keeper.Request) (keeper.Report, error) {
				switch r.Op {
				case keeper.Skip:
					return skipping, nil
				case keeper.Retry:
					return tc.later, tc.retryErr
				}
				return tc.later, nil
			}}
			r, done, err := Admin{Cluster: c}.Skip(t.Context(), Key{"t", "a"}, keeper.Request{Work: 7})
			require.NoError(t, err, name)
			assert.Equal(t, tc.done, done, name)
			assert.Equal(t, tc.later, r, name)
		})
	}
}

// A reply that is no report is refused too.
func TestNotDurable(t *testing.T) {
	for _, replyErr := range []error{sharding.ErrBadMessage, nil} {
		c := cluster{reply: func(context.Context, Key, keeper.Request) (keeper.Report, error) {
			return keeper.Report{}, replyErr
		}}
		_, err := Admin{Cluster: c}.Inspect(t.Context(), Key{"t", "a"})
		var p *problem.Error
		require.ErrorAs(t, err, &p)
		assert.Equal(t, problem.NotDurable, p.Kind)
		assert.Regexp(t, "not durable$", p.Detail)
	}
}

func FuzzParseCursor(f *testing.F) {
	f.Add(Key{"t", "a\x00\xff"}.Cursor())
	f.Add("YQ")
	f.Fuzz(func(t *testing.T, cursor string) {
		if k, err := ParseCursor(cursor); err == nil {
			again, err := ParseCursor(k.Cursor())
			require.NoError(t, err)
			require.Equal(t, k, again)
		}
	})
}
