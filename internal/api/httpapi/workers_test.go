package httpapi_test

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

const (
	workerCall = `{"name":"w1","id":"0123456789abcdef"}`
	workerWait = "/0123456789abcdef?after=1&timeout=10s"
)

// leader answers every call, and has no news.
type leader struct{ calls int }

func (l *leader) Call(context.Context, sharding.TypeName, *workerapi.Call) (workerapi.Reply, error) {
	l.calls++
	return workerapi.Reply{State: workerapi.Up, Revision: 7, Shards: 2, LeaseMS: 10_000}, nil
}

func (*leader) Wait(ctx context.Context, _ sharding.TypeName, _ string, _ uint64, timeout time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(timeout):
	}
	return nil
}

func withWorkers(t *testing.T, test func(*testing.T, *httpapi.Server, *leader)) {
	synctest.Test(t, func(t *testing.T) {
		s, l := open(t, &httpapitest.Node{Known: []sharding.TypeName{"counter"}}), &leader{}
		s.Workers, s.ClusterID = l, func() sharding.Incarnation { return sharding.Incarnation{1} }
		test(t, s, l)
	})
}

func TestWorkersNeedTheirOwnScope(t *testing.T) {
	withWorkers(t, func(t *testing.T, s *httpapi.Server, _ *leader) {
		s.SetTokens(config.Tokens{
			Admin: []config.Secret{"admin"}, Read: []config.Secret{"read"},
			Client: []config.Secret{"client", "write", "work", "other"},
			Scopes: map[config.Secret]*config.Scope{
				"write": {}, "work": {Work: true, Types: []string{"counter"}},
				"other": {Work: true, Types: []string{"x"}},
			},
		})
		allowed := func(token, method, target, body string) bool {
			return send(s, method, target, body, "Authorization", "Bearer "+token).Code != 403
		}
		for _, token := range []string{"admin", "read", "client", "write", "work", "other"} {
			want := token == "admin" || token == "work"
			assert.Equal(t, want, allowed(token, "POST", "/workers/counter", workerCall), token)
			assert.Equal(t, want, allowed(token, "GET", "/workers/counter"+workerWait, ""), token)
		}
		for _, route := range httpapi.Routes() {
			method, path, _ := strings.Cut(route, " ")
			target := strings.NewReplacer("{type}", "counter", "{shard}", "1", "{id}", "a").Replace(path)
			public := send(s, method, target, "{}").Code != 401
			want := public || strings.HasPrefix(path, "/workers/") || path == "/cluster/map/{type}"
			assert.Equal(t, want, allowed("work", method, target, "{}"), route)
		}
	})
}

func TestOnlyValidCallsReachTheLeader(t *testing.T) {
	withWorkers(t, func(t *testing.T, s *httpapi.Server, l *leader) {
		for body, kind := range map[string]problem.Kind{
			"": problem.BadRequest, "null": problem.BadRequest, `{"name":"\u001b[2J"}`: problem.BadRequest,
			workerCall + workerCall:                             problem.BadRequest,
			workerCall + strings.Repeat(" ", workerapi.MaxCall): problem.TooLarge,
		} {
			p := problemIn(t, send(s, "POST", "/workers/poller", body))
			assert.Equal(t, kind, kindOf(p), "%.40s", body)
			assert.NotContains(t, p.Detail, "\x1b")
		}
		foreign := send(s, "POST", "/workers/poller", workerCall, "Drover-Cluster", "another")
		assert.Equal(t, 404, foreign.Code)
		assert.Zero(t, l.calls)

		w := send(s, "POST", "/workers/poller", workerCall+strings.Repeat(" ", 2<<20)) // above http.max_body
		assert.JSONEq(t, `{"state":"up","revision":7,"shards":2,"lease_ms":10000,"run":[],"stop":[]}`, w.Body.String())
		assert.Equal(t, s.ClusterID().String(), w.Header().Get("Drover-Cluster"))
		assert.Equal(t, s.ClusterID().String(), foreign.Header().Get("Drover-Cluster"))
	})
}

// Proxies log URLs, so the secret ID is in a header.
func TestWaitWithTheIDInAHeader(t *testing.T) {
	withWorkers(t, func(t *testing.T, s *httpapi.Server, _ *leader) {
		s.SetTokens(config.Tokens{
			Client: []config.Secret{"work", "client"},
			Scopes: map[config.Secret]*config.Scope{"work": {Work: true, Types: []string{"counter"}}},
		})
		wait := func(typ, token, id string) int {
			target := "/workers/" + typ + "?after=1&timeout=10s"
			return send(s, "GET", target, "", "Authorization", "Bearer "+token, "Drover-Worker", id).Code
		}
		assert.Equal(t, 204, wait("counter", "work", "0123456789abcdef"))
		assert.Equal(t, 400, wait("counter", "work", ""))
		assert.Equal(t, 403, wait("other", "work", "0123456789abcdef"))
		assert.Equal(t, 403, wait("counter", "client", "0123456789abcdef"))
	})
}

func TestWaitOfAWorker(t *testing.T) {
	withWorkers(t, func(t *testing.T, s *httpapi.Server, _ *leader) {
		for _, bad := range []string{"/a?after=1", "/0123456789abcdef", workerWait + "1m", workerWait + "&x=1"} {
			assert.Equal(t, 400, send(s, "GET", "/workers/poller"+bad, "").Code, bad)
		}
		assert.Equal(t, 204, send(s, "GET", "/workers/poller"+workerWait, "").Code)
		began := time.Now()
		time.AfterFunc(time.Second, s.Retire)
		assert.Equal(t, 503, send(s, "GET", "/workers/poller"+workerWait, "").Code, "it is to use another node")
		assert.Equal(t, time.Second, time.Since(began))
	})
}

func TestWaitsOfWorkersLeaveRoomForOtherRequests(t *testing.T) {
	withWorkers(t, func(t *testing.T, s *httpapi.Server, _ *leader) {
		s.SetLimits(32, 1<<20, 1<<20) // so 24 watches
		var wg sync.WaitGroup
		defer wg.Wait()
		admitted := func(typ string) int64 {
			var refused atomic.Int64
			for range 32 {
				wg.Go(func() {
					if send(s, "GET", "/workers/"+typ+workerWait, "").Code != 204 {
						refused.Add(1)
					}
				})
				synctest.Wait()
			}
			return 32 - refused.Load()
		}
		assert.EqualValues(t, 12, admitted("greedy"))
		assert.EqualValues(t, 12, admitted("second"))
		assert.Zero(t, admitted("third"))
		assert.Equal(t, 200, send(s, "POST", "/workers/greedy", workerCall).Code)
		wg.Wait()
		assert.EqualValues(t, 12, admitted("third"))
	})
}

// A worker keeps a connection for its calls beside the one that waits. Both count as the connections of watches.
func TestWaitingWorkersCountTwoConnections(t *testing.T) {
	withWorkers(t, func(t *testing.T, s *httpapi.Server, _ *leader) {
		var wg sync.WaitGroup
		defer wg.Wait()
		admitted := func(typ string, workers int64) int64 {
			var refused atomic.Int64
			for range workers {
				wg.Go(func() {
					if send(s, "GET", "/workers/"+typ+"?after=1", "", "Drover-Worker", "0123456789abcdef").Code != 204 {
						refused.Add(1)
					}
				})
				synctest.Wait()
			}
			return workers - refused.Load()
		}
		s.SetLimits(32, 1<<20, 1<<20) // so 24 for watches
		assert.EqualValues(t, 6, admitted("greedy", 32))
		assert.EqualValues(t, 6, admitted("second", 32))
		assert.Zero(t, admitted("third", 32))
		wg.Wait()
		assert.EqualValues(t, 6, admitted("third", 32))
		wg.Wait()

		s.SetLimits(1<<20, 1<<20, 1<<20)
		assert.EqualValues(t, 5000, admitted("large", 5001), "with enough connections, a worker is one watch")
	})
}
