package httpapi_test

import (
	"encoding/json"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// changingMap is a worker type with two shards. Each snapshot counts as one look.
type changingMap struct {
	*httpapi.Server
	mu       sync.Mutex
	revision uint64
	outdated chan struct{}
	looks    int
	entities bool
}

func inChangingMap(t *testing.T, test func(*testing.T, *changingMap), change ...func(*config.HTTP)) {
	synctest.Test(t, func(t *testing.T) {
		m := &changingMap{revision: 5, outdated: make(chan struct{})}
		m.Server = open(t, &httpapitest.Node{OnRouting: m.routing}, change...)
		defer m.Retire()
		test(t, m)
	})
}

func (m *changingMap) routing() httpapi.Routing {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.looks++
	return httpapi.Routing{
		Self: "a", Shards: 2, Workers: !m.entities, Revision: m.revision, Outdated: m.outdated,
		Addresses: map[sharding.Member]string{{Node: "w1"}: "w1:9000"},
		Pages: [][]protocol.ShardRecord{{
			{State: protocol.Homed, Owner: sharding.Member{Node: "w1"}, Epoch: 1},
			{State: protocol.Homed, Owner: sharding.Member{Node: "w2"}, Epoch: 2},
		}},
	}
}

// advance changes this type by some revisions, or another type for 0. It returns the looks since the last time.
func (m *changingMap) advance(by uint64) (looks int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.outdated)
	m.revision, m.outdated = m.revision+by, make(chan struct{})
	looks, m.looks = m.looks, 0
	return looks
}

// get starts n requests.
func (m *changingMap) get(n int, query string, header ...string) chan *httptest.ResponseRecorder {
	ended := make(chan *httptest.ResponseRecorder, n)
	for range n {
		go func() { ended <- send(m, "GET", "/cluster/map/counter"+query, "", header...) }()
	}
	synctest.Wait()
	return ended
}

func revisionIn(t *testing.T, w *httptest.ResponseRecorder) uint64 {
	var view spec.RoutingView
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &view))
	return view.Revision
}

func TestMapOfWorkers(t *testing.T) {
	inChangingMap(t, func(t *testing.T, m *changingMap) {
		assert.JSONEq(t, `{"type":"counter","shards":2,"owners":[0,1],"epochs":[1,2],"revision":5,
			"nodes":[{"name":"w1","http":"","address":"w1:9000"},{"name":"w2","http":""}]}`,
			(<-m.get(1, "")).Body.String())
		w := send(m, "POST", "/entities/counter/"+idOn(0), `{"add":1}`, "Drover-Route", "direct")
		assert.NotEqual(t, 421, w.Code, "no client is sent to a worker with its token")
	})
}

func TestWaitsForAMapShareTheirWork(t *testing.T) {
	inChangingMap(t, func(t *testing.T, m *changingMap) {
		assert.EqualValues(t, 5, revisionIn(t, <-m.get(1, "?after=4")))
		ended, later := m.get(200, "?after=5&timeout=5m"), m.get(1, "?after=6&timeout=5m")
		m.advance(0)
		bubble.Sleep(3 * time.Minute)
		require.Empty(t, ended)
		assert.Equal(t, 1, m.advance(1), "one watcher has looked at another type's change")
		for range 200 {
			assert.EqualValues(t, 6, revisionIn(t, <-ended))
		}
		require.Empty(t, later)
		assert.Equal(t, 2, m.advance(1), "the watcher has looked, and one request has encoded")
		assert.EqualValues(t, 7, revisionIn(t, <-later))

		m.advance(0)
		<-m.get(1, "")
		assert.Equal(t, 1, m.advance(0), "the encoding outlasts another type's change")

		began := time.Now()
		assert.Equal(t, 204, (<-m.get(1, "?after=7")).Code)
		assert.Equal(t, 30*time.Second, time.Since(began))
	})
}

func TestBusyMapIsEncodedAtABoundedRate(t *testing.T) {
	inChangingMap(t, func(t *testing.T, m *changingMap) {
		var requests []chan *httptest.ResponseRecorder
		for range 1000 {
			m.advance(1)
			requests = append(requests, m.get(1, ""))
			bubble.Sleep(time.Millisecond)
		}
		revisions := map[uint64]bool{}
		for k, ended := range requests {
			revision := revisionIn(t, <-ended)
			assert.GreaterOrEqual(t, revision, uint64(6+k), "no answer is older than its request")
			revisions[revision] = true
		}
		assert.InDelta(t, 11, len(revisions), 1)
	})
}

func TestWaitsForAMapEnd(t *testing.T) {
	inChangingMap(t, func(t *testing.T, m *changingMap) {
		m.SetTokens(config.Tokens{Admin: []config.Secret{adminToken}, Read: []config.Secret{readToken}})
		revoked := m.get(1, "?after=5", "Authorization", "Bearer "+readToken)
		kept := m.get(1, "?after=5", "Authorization", "Bearer "+adminToken)
		m.SetTokens(config.Tokens{Admin: []config.Secret{adminToken}})
		assert.Equal(t, 401, (<-revoked).Code)
		synctest.Wait()
		require.Empty(t, kept)
		m.Retire()
		assert.Equal(t, 503, (<-kept).Code)
	}, func(c *config.HTTP) { c.AdminTokenFile = "admin.tokens" })
}

func TestWaitsForAMapLeaveConnectionsToOthers(t *testing.T) {
	for entities, limit := range map[bool]int{true: 12, false: 6} { // a worker type gets half of the watches
		inChangingMap(t, func(t *testing.T, m *changingMap) {
			m.entities = entities
			m.SetLimits(16, 1<<20, 1<<20)
			ended := m.get(limit+1, "?after=5")
			require.Len(t, ended, 1)
			assert.Equal(t, problem.Busy, kindOf(problemIn(t, <-ended)))
			assert.Equal(t, 200, (<-m.get(1, "")).Code)
			assert.Equal(t, 200, send(m, "POST", "/entities/counter/x", `{"add":1}`).Code)
			m.advance(1)
			for range limit {
				assert.Equal(t, 200, (<-ended).Code)
			}
		})
	}
}

func TestMapParameters(t *testing.T) {
	for _, query := range []string{"after=", "after=-1", "after=x", "after=1&timeout=6m", "timeout=3"} {
		w := send(open(t, routed()), "GET", "/cluster/map/counter?"+query, "")
		assert.Equal(t, problem.BadRequest, kindOf(problemIn(t, w)), query)
	}
}
