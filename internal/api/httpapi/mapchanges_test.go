package httpapi_test

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

var firstWorker = sharding.Member{Node: "w1"}

// workerMap is a worker type whose pages have two shards.
type workerMap struct {
	*httpapi.Server
	httpapi.Routing
}

func newWorkerMap(t *testing.T, named bool) *workerMap {
	m := &workerMap{Routing: httpapi.Routing{
		Workers: true, Named: named, Addresses: map[sharding.Member]string{firstWorker: "w1:9"},
	}}
	m.Server = open(t, &httpapitest.Node{OnRouting: func() httpapi.Routing { return m.Routing }})
	return m
}

func (m *workerMap) set(revision uint64, records ...protocol.ShardRecord) {
	m.Revision, m.Shards, m.Pages = revision, uint32(len(records)), slices.Collect(slices.Chunk(records, 2))
}

func (m *workerMap) read(t *testing.T, query string, header ...string) (v spec.RoutingView) {
	w := send(m.Server, "GET", "/cluster/map/counter"+query, "", header...)
	require.Equal(t, 200, w.Code, w.Body)
	assert.NotContains(t, w.Body.String(), "null")
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &v))
	return v
}

func servedAs(name string) protocol.ShardRecord {
	return protocol.ShardRecord{State: protocol.Homed, Owner: firstWorker, Epoch: 1, Name: name}
}

func TestMapNamesOnlyAWorkerThatServes(t *testing.T) {
	m := newWorkerMap(t, false)
	records := slices.Repeat([]protocol.ShardRecord{servedAs("")}, 5)
	records[1].Target, records[2].Starting = sharding.Member{Node: "w2"}, true
	records[3].State, records[4].State = protocol.Moving, protocol.Fenced
	m.set(1, records...)
	assert.Equal(t, []int{0, 0, -1, -1, -1}, m.read(t, "").Owners)
}

func TestMapOfNames(t *testing.T) {
	m := newWorkerMap(t, true)
	m.set(1, servedAs(""))
	assert.Equal(t, []spec.ShardOwnerView{}, m.read(t, "").Names, "an empty list is still a list")
	m.set(2, servedAs("a:1"), servedAs(""), protocol.ShardRecord{Name: "b:1", Paused: true})
	assert.JSONEq(t, `{"type":"counter","shards":1,"owners":[-1],"epochs":[0],"revision":2,
		"nodes":[{"name":"w1","http":"","address":"w1:9"}],"names":[{"shard":0,"name":"a:1","owner":0,"epoch":1},
		{"shard":2,"name":"b:1","paused":true,"owner":-1,"epoch":0}]}`,
		send(m.Server, "GET", "/cluster/map/counter", "").Body.String())

	m.SetTokens(tokensWith(config.Scope{Prefix: "b:"}))
	for _, query := range []string{"", "?changes=1"} {
		w := send(m.Server, "GET", "/cluster/map/counter"+query, "", "Authorization", "Bearer "+scopedToken)
		text := w.Body.String()
		assert.Contains(t, text, "b:1")
		assert.NotContains(t, text, "a:1")
	}
}

func TestChangesOfAMap(t *testing.T) {
	m := newWorkerMap(t, true)
	check := func(after string, since uint64, addresses []string, shards ...sharding.ShardID) {
		t.Helper()
		c := m.read(t, "?changes=1&after="+after).Changes
		var listed []sharding.ShardID
		for _, s := range c.Shards {
			listed = append(listed, s.Shard)
		}
		assert.Equal(t, []any{since, addresses, shards}, []any{c.Since, c.Addresses, listed})
	}
	all := []string{"w1:9"}
	m.set(5, servedAs("a"), servedAs("b"), servedAs("c"))
	check("0", 0, all, 0, 1, 2)
	m.set(7, servedAs("a"), servedAs("other"), servedAs("c"))
	check("5", 5, nil, 1)
	check("6", 0, all, 0, 1, 2) // a shard may have changed back
	m.set(8, servedAs("a"), servedAs("other"), servedAs("c"), servedAs("d"), protocol.ShardRecord{})
	check("7", 7, nil, 3, 4)
	check("5", 5, nil, 1, 3, 4)
	m.Revision, m.Addresses = 9, map[sharding.Member]string{firstWorker: "w1:10"}
	check("8", 8, []string{"w1:10"}, 0, 1, 2, 3)

	m.Named = false
	m.set(10, servedAs(""))
	check("9", 0, []string{"w1:10"}, 0)
	m.set(11, servedAs(""), servedAs(""))
	check("10", 0, []string{"w1:10"}, 0, 1) // keys have other shards
	m.Routing.Workers = false
	assert.Equal(t, 400, send(m.Server, "GET", "/cluster/map/counter?changes=1", "").Code)
}
