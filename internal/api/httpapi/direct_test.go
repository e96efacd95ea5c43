package httpapi_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const codecType = "application/vnd.drover.codec"

// routed is node a, with a shard in each state.
func routed() *httpapitest.Node {
	a, b, c := sharding.Member{Node: "a"}, sharding.Member{Node: "b"}, sharding.Member{Node: "c"}
	records := []protocol.ShardRecord{
		{State: protocol.Homed, Owner: a, Epoch: 1},
		{State: protocol.Homed, Owner: b, Epoch: 2, Target: c}, // its state is being copied
		{State: protocol.Moving, Owner: b, Epoch: 3, Target: c},
		{State: protocol.Moving, Owner: b, Epoch: 4, Target: a},
		{State: protocol.Moving, Owner: a, Epoch: 5, Target: b},
		{State: protocol.Fenced, Owner: b, Epoch: 6},
		{State: protocol.Waiting, Source: b, Epoch: 7},
		{},
	}
	return &httpapitest.Node{OnRouting: func() httpapi.Routing {
		return httpapi.Routing{
			Self: "a", Shards: 8, Pages: [][]protocol.ShardRecord{records[:5], records[5:]}, Durable: new(true),
			HTTP: map[sharding.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"},
		}
	}}
}

func idOn(shard sharding.ShardID) string {
	for i := 0; ; i++ {
		if id := fmt.Sprint(i); sharding.ShardOf(id, 8) == shard {
			return id
		}
	}
}

func TestRoutingMap(t *testing.T) {
	s := open(t, routed())
	assert.JSONEq(t, `{"type":"counter","shards":8,"nodes":[{"name":"a","http":"a:1"},{"name":"b","http":"b:1"}],
		"owners":[0,1,1,1,0,-1,-1,-1],"epochs":[1,2,3,4,5,6,7,0],"durable":true,"revision":0}`,
		send(s, "GET", "/cluster/map/counter", "").Body.String())
	assert.Equal(t, problem.UnknownType, kindOf(problemIn(t, send(s, "GET", "/cluster/map/nope", ""))))
	assert.JSONEq(t, `{"type":"counter","shards":1,"nodes":[],"owners":[-1],"epochs":[0],"revision":0}`,
		send(open(t, &httpapitest.Node{}), "GET", "/cluster/map/counter", "").Body.String())
}

func TestDirectRequests(t *testing.T) {
	for shard, want := range []string{"", "moved 1 b b:1 2", "ask 2 c c:1 3", "", "", "unavailable", "", ""} {
		n := routed()
		s, path := open(t, n), "/entities/counter/"+idOn(sharding.ShardID(shard))
		w := send(s, "POST", path, `{"add":1}`, "Drover-Route", "direct")
		switch want {
		case "":
			assert.Equal(t, 200, w.Code, "shard %d", shard)
			continue
		case "unavailable":
			assert.Equal(t, 503, w.Code)
			assert.Equal(t, "1", w.Header().Get("Retry-After"))
		default:
			require.Equal(t, 421, w.Code, "shard %d", shard)
			p := problemIn(t, w)
			assert.Equal(t, want, fmt.Sprintf("%s %d %s %s %d", kindOf(p), *p.Shard, p.Node, p.HTTP, p.Epoch))
		}
		assert.Empty(t, n.Told())
		assert.Equal(t, 200, send(s, "POST", path, `{"add":1}`).Code, "without the header it is forwarded")
	}
	assert.Equal(t, 400, send(open(t, routed()), "POST", "/entities/counter/a", "{}", "Drover-Route", "yes").Code)
}

// A client that hashes whole IDs would be redirected for ever.
func TestOnlyClientsThatKnowKeysAreRedirected(t *testing.T) {
	n := routed()
	routing := n.OnRouting()
	routing.KeySeparator = ":"
	n.OnRouting = func() httpapi.Routing { return routing }
	s, id := open(t, n), idOn(1)+":17"
	assert.Contains(t, send(s, "GET", "/cluster/map/counter", "").Body.String(), `"key_separator":":"`)
	for want, headers := range map[int][]string{
		200: {"Drover-Route", "direct"}, 421: {"Drover-Route", "direct", "Drover-Keys", "1"},
	} {
		w := send(s, "POST", "/entities/counter/"+id, `{"add":1}`, headers...)
		if assert.Equal(t, want, w.Code); want == 421 {
			assert.EqualValues(t, 1, *problemIn(t, w).Shard)
		}
		batch := send(s, "POST", "/entities/counter", fmt.Sprintf(`{"id":%q,"message":{"add":1}}`, id), headers...)
		assert.Contains(t, batch.Body.String(), fmt.Sprintf(`"status":%d`, want))
	}
}

func TestRequestForAnotherCluster(t *testing.T) {
	n, id := routed(), sharding.NewIncarnation()
	s := open(t, n)
	s.ClusterID = func() sharding.Incarnation { return id }
	assert.Contains(t, send(s, "GET", "/cluster/map/counter", "").Body.String(), `"cluster":"`+id.String()+`"`)
	for _, path := range []string{"/entities/counter/a", "/entities/counter"} {
		w := send(s, "POST", path, `{"id":"a","message":1}`, "Drover-Cluster", sharding.NewIncarnation().String())
		assert.Equal(t, problem.NotFound, kindOf(problemIn(t, w)))
	}
	assert.Empty(t, n.Told())
	w := send(s, "POST", "/entities/counter/a", `{"add":1}`, "Drover-Cluster", id.String())
	assert.Equal(t, 200, w.Code, w.Body.String())
}

func TestBinaryMessages(t *testing.T) {
	n := &httpapitest.Node{OnAsk: func(_ context.Context, m httpapi.Message) ([]byte, error) { return m.Payload, nil }}
	s := open(t, n)
	w := send(s, "POST", "/entities/counter/a", "\x81\xff", "Content-Type", codecType)
	assert.Equal(t, codecType, w.Header().Get("Content-Type"))
	assert.Equal(t, "\x81\xff", w.Body.String())
	assert.Equal(t, "\x00\x81\xff", string(n.Told()[0].Payload), "the body cannot choose an internal format")
	w = send(s, "POST", "/entities/counter/a", "1", "Content-Type", "application/cbor")
	assert.Equal(t, "1\n", w.Body.String())
}

func TestKeysMeanTheSameEverywhere(t *testing.T) {
	client, seq := sharding.CommandOf(durable.WithKey(t.Context(), "k"))
	id := fmt.Sprintf("%s-%d", client, seq)
	n := &httpapitest.Node{}
	s := open(t, n)
	send(s, "POST", "/entities/counter/a", "{}", "Idempotency-Key", "k")
	send(s, "POST", "/entities/counter/a", "{}", "Drover-Command-Id", id)
	send(s, "POST", "/entities/counter", `{"id":"a","message":{},"key":"k"}`)
	send(s, "POST", "/entities/counter", `{"id":"a","message":{},"commandId":"`+id+`"}`)
	for _, header := range [][]string{
		{"Drover-Command-Id", "k"}, {"Drover-Command-Id", client.String() + "-x"},
		{"Drover-Command-Id", sharding.Incarnation{}.String() + "-0"},
		{"Drover-Command-Id", id, "Idempotency-Key", "k"},
	} {
		assert.Equal(t, 400, send(s, "POST", "/entities/counter/a", "{}", header...).Code, header)
	}
	require.Len(t, n.Told(), 4)
	for _, m := range n.Told() {
		assert.Equal(t, protocol.Command{Client: client, Seq: seq}, m.Command)
	}
}

func TestStartMode(t *testing.T) {
	n := &httpapitest.Node{}
	assert.Equal(t, 204, send(open(t, n), "POST", "/entities/counter/a?mode=start", "").Code)
	assert.Equal(t, 400, send(open(t, n), "POST", "/entities/counter/b?mode=start", "{}").Code)
	assert.Equal(t, []string{"start counter a"}, n.Calls())
}

func TestInterruptedStartAdvisesARetry(t *testing.T) {
	w := send(open(t, &httpapitest.Node{Err: sharding.ErrGone}), "POST", "/entities/counter/a?mode=start", "")
	assert.Equal(t, 504, w.Code)
	assert.Contains(t, problemIn(t, w).Hint, "start it again")
}
