package node

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/client"
	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

const clientToken = "client-0123456789abcdef"

var counters = durable.Type[builtin.CounterState]("counter")

// spy counts a client's batches, and notes where its latest direct request was served. While lossy, it drops every
// seventh response to a message.
type spy struct {
	*http.Transport
	batches atomic.Int64
	served  atomic.Value
	lossy   atomic.Bool
	posts   atomic.Int64
}

func (s *spy) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := s.Transport.RoundTrip(r)
	if r.URL.Path == "/entities/counter" {
		s.batches.Add(1)
	}
	if err == nil && r.Method == "POST" && s.lossy.Load() && s.posts.Add(1)%7 == 0 {
		response.Body.Close()
		return nil, io.ErrUnexpectedEOF
	}
	if err == nil && response.StatusCode == 200 && r.Header.Get("Drover-Route") == "direct" {
		s.served.Store(r.URL.Host)
	}
	return response, err
}

func TestClient(t *testing.T) { bubble.Test(t, testClient) }

func testClient(t *testing.T) {
	f := newFleet(t)
	kinds := builtin.Kinds()
	counter := slices.IndexFunc(kinds, func(k sharding.Kind) bool { return k.Name() == builtin.Counter })
	handler, err := service.NewHandler(kinds[counter])
	require.NoError(t, err)
	code := bubble.Serve(t, handler)
	defer code.Close()
	for _, name := range []string{"a", "b", "c"} {
		c := f.keeping(name)
		remote := c.Types[0]
		remote.Name, remote.Entity, remote.URL = "remote", "http", code.URL
		c.Types = append(c.Types, remote, f.config(name).Types[0])
		c.HTTP.ClientToken = clientToken
		c.Migration.PauseCPU, c.Migration.PauseLatency = 100, 0
		f.start(c)
		f.settled()
	}
	all, transport := f.all(), &spy{Transport: bubble.Transport(bubble.Network(t, "client"))}
	transport.MaxIdleConnsPerHost = 64
	defer transport.CloseIdleConnections()
	web := &http.Client{Transport: transport}
	c, err := client.New(client.Config{Addresses: []string{all[0].addr.HTTP}, Token: clientToken, HTTPClient: web})
	require.NoError(t, err)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()

	bubble.Step(t, "follows moving shards", func(t *testing.T) { clientFollowsMoves(ctx, t, all, c, transport) })

	bubble.Step(t, "keys and refusals", func(t *testing.T) {
		ref := counters.Ref("keys")
		for i, keyed := range []context.Context{
			durable.WithKey(ctx, "k"), sharding.WithCommand(ctx, sharding.NewIncarnation(), 1<<63),
		} {
			for _, system := range []sharding.System{c, all[1].Node, c} {
				reply, err := builtin.CounterAdd.Ask(keyed, system, ref, 1)
				require.NoError(t, err)
				assert.EqualValues(t, i+1, reply.Value)
			}
		}
		_, err := builtin.CounterAdd.Ask(ctx, c, ref, 1<<63-1)
		assert.ErrorIs(t, err, &durable.Error{Code: "overflow"})
		assert.ErrorIs(t, c.Call(ctx, "counter", "keys", map[string]int{"nope": 1}, nil), sharding.ErrBadMessage)
		assert.ErrorIs(t, c.Call(ctx, "nope", "keys", 1, nil), sharding.ErrNoType)
	})

	bubble.Step(t, "typed commands reach a service", func(t *testing.T) {
		ref := durable.Type[builtin.CounterState]("remote").Ref("a")
		var wg sync.WaitGroup
		for range 32 {
			wg.Go(func() {
				reply, err := builtin.CounterAdd.Ask(ctx, c, ref, 1<<53+1)
				assert.NoError(t, err)
				assert.Positive(t, reply.Value)
			})
		}
		wg.Wait()
		var reply builtin.CounterReply
		require.NoError(t, c.Call(ctx, "remote", "a", map[string]bool{"get": true}, &reply))
		assert.Equal(t, int64(32*(1<<53+1)), reply.Value)
		_, err := builtin.CounterAdd.Ask(ctx, c, ref, 1<<63-1)
		assert.ErrorIs(t, err, &durable.Error{Code: "overflow"})
	})

	bubble.Step(t, "watch and list", func(t *testing.T) {
		want := []string{"w \xff", "w/1", "w/2"}
		for _, id := range want {
			require.NoError(t, c.Call(ctx, "counter", id, map[string]int{"add": 1}, nil))
		}
		var ids, replies []string
		for id, err := range c.List(ctx, "counter", "w") {
			require.NoError(t, err)
			ids = append(ids, id)
		}
		assert.ElementsMatch(t, want, ids)
		for reply, err := range c.Watch(ctx, "counter", "w/1", map[string]bool{"get": true}) {
			require.NoError(t, err)
			if replies = append(replies, string(reply)); len(replies) == 2 {
				break
			}
			require.NoError(t, c.Call(ctx, "counter", "w/1", map[string]int{"add": 1}, nil))
		}
		assert.Equal(t, []string{`{"value":1}`, `{"value":2}`}, replies)
		for _, err := range c.Watch(ctx, "counter", "w/1", map[string]int{"add": 1}) {
			require.ErrorIs(t, err, sharding.ErrBadMessage)
		}
	})

	bubble.Step(t, "a kind that is not durable", func(t *testing.T) {
		ref := sharding.RegionOf(c, "ledger", nil, sharding.Options[entry, receipt]{}).Entity("\xff/..")
		require.NoError(t, ref.Start(ctx))
		require.NoError(t, ref.Tell(entry{Amount: 2}))
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			r, err := ref.Ask(ctx, entry{})
			require.NoError(t, err)
			assert.Equal(t, 2, r.Total)
		}, patience, poll)
		for typ, want := range map[sharding.TypeName]bool{"counter": true, "remote": true, "ledger": false} {
			r, err := all[0].admin.Routing(typ)
			require.NoError(t, err)
			assert.Equal(t, &want, r.Durable)
		}
	})

	bubble.Step(t, "a batch keeps each entity's order on every node", func(t *testing.T) {
		const lines, entities = 300, 3
		for _, m := range all {
			var body strings.Builder
			for i := range lines {
				fmt.Fprintf(&body, `{"id":"%s-%d","message":{"add":1}}`+"\n", m.cfg.Name, i%entities)
			}
			url := "http://" + m.addr.HTTP + "/entities/counter"
			request, _ := http.NewRequestWithContext(ctx, "POST", url, strings.NewReader(body.String()))
			request.Header.Set("Authorization", "Bearer "+clientToken)
			response, err := web.Do(request)
			require.NoError(t, err)
			text, err := io.ReadAll(response.Body)
			require.NoError(t, err)
			require.Equal(t, lines, strings.Count(string(text), "\n"))
			for line := range strings.Lines(string(text)) {
				var r struct {
					Index int64
					Reply builtin.CounterReply
				}
				require.NoError(t, json.Unmarshal([]byte(line), &r))
				require.Equal(t, r.Index/entities+1, r.Reply.Value, line)
			}
		}
	})
}

// clientFollowsMoves moves each shard twice while callers add to its counter. Each value must be returned exactly once.
func clientFollowsMoves(ctx context.Context, t *testing.T, all []*member, c *client.Client, transport *spy) {
	const shards, callers, burst = 4, 64, 3
	var ids [shards]string
	for i := range 100 {
		ids[sharding.ShardOf(fmt.Sprint(i), shards)] = fmt.Sprint(i)
	}
	var mu sync.Mutex
	values := map[string][]int64{}
	load := func() { // a burst of calls, so that the test's work does not grow with the machine's speed
		transport.lossy.Store(true)
		defer transport.lossy.Store(false)
		var wg sync.WaitGroup
		for caller := range callers {
			wg.Go(func() {
				id := ids[caller%shards]
				for range burst {
					reply, err := builtin.CounterAdd.Ask(ctx, c, counters.Ref(id), 1)
					assert.NoError(t, err)
					mu.Lock()
					values[id] = append(values[id], reply.Value)
					mu.Unlock()
				}
			})
		}
		wg.Wait()
	}
	load()
	for round := range 2 {
		target := func(shard int) *member { return all[(shard+round+1)%len(all)] }
		for arrived := false; !arrived && !t.Failed(); {
			arrived = true
			for shard := range shards {
				for _, m := range all {
					home := m.data.Record("counter", sharding.ShardID(shard))
					arrived = arrived && home.Owner == target(shard).self && home.State == protocol.Homed
				}
				if home := all[0].data.Record("counter", sharding.ShardID(shard)); home.Shown() == protocol.Homed {
					// It is repeated if the cluster cannot take it now.
					_ = all[0].admin.MoveShard(ctx, "counter", home.Shard, target(shard).self.Node)
				}
			}
			load()
		}
		for shard, id := range ids {
			require.EventuallyWithT(t, func(t *assert.CollectT) { // a retry is forwarded
				_, err := builtin.CounterGet.Ask(ctx, c, counters.Ref(id), true)
				require.NoError(t, err)
				assert.Equal(t, target(shard).addr.HTTP, transport.served.Load(), "shard %d", shard)
			}, patience, poll)
		}
	}
	for _, id := range ids {
		stored, err := builtin.CounterGet.Ask(ctx, all[2].Node, counters.Ref(id), true)
		require.NoError(t, err)
		require.EqualValues(t, len(values[id]), stored.Value)
		slices.Sort(values[id])
		for i, value := range values[id] {
			require.EqualValues(t, i+1, value)
		}
	}
	assert.Positive(t, transport.batches.Load())
	t.Logf("%d writes, %d batches", shards*len(values[ids[0]]), transport.batches.Load())
}
