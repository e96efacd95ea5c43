package proxy

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// forgetful is a server whose two paths answer with a status of the test's choice.
type forgetful struct {
	forgets, releases, requests atomic.Int32
	forgetStatus, releaseStatus atomic.Int32
}

func startForgetful(t *testing.T) (*Proxy, *forgetful) {
	s := &forgetful{}
	s.forgetStatus.Store(http.StatusOK)
	s.releaseStatus.Store(http.StatusOK)
	p := startOwner(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/forget":
			bubble.Sleep(time.Second)
			s.forgets.Add(1)
			w.WriteHeader(int(s.forgetStatus.Load()))
		case "/release":
			s.releases.Add(1)
			w.WriteHeader(int(s.releaseStatus.Load()))
		default:
			s.requests.Add(1)
		}
	})
	p.cfg.Type.Proxy.Forget = "/forget"
	return p, s
}

// visit activates a key, sends it one request, and stops it.
func visit(t *testing.T, p *Proxy, id string, shard sharding.ShardID, epoch sharding.Epoch) {
	k := p.newKey(id, epoch, &fakeLease{})
	k.shard = shard
	_, err := k.Receive(&fakeContext{}, true)
	require.NoError(t, err)
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/docs/"+id, nil)
	r.Header = http.Header{headerType: {"doc"}, headerKey: {id}, headerEpoch: {fmt.Sprint(epoch)}}
	(&Server{proxies: map[string]*Proxy{"doc": p}}).servePeer(w, r)
	require.Equal(t, http.StatusOK, w.Code)
	k.Stop(nil)
}

func TestRequestsWaitUntilTheServerHasForgotten(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p, s := startForgetful(t)
		s.forgetStatus.Store(http.StatusNotFound)
		k := activeKey(t, p, "a", &fakeLease{})
		assert.Equal(t, http.StatusServiceUnavailable, post(p, "a"))
		assert.Len(t, p.Warnings(), 1)
		k.Stop(nil)
		assert.Zero(t, s.requests.Load()+s.releases.Load(), "an old copy is neither served nor saved")

		s.forgetStatus.Store(http.StatusOK)
		s.forgets.Store(0)
		activeKey(t, p, "a", &fakeLease{})
		var clients sync.WaitGroup
		for range 5 {
			clients.Go(func() { assert.Equal(t, http.StatusOK, post(p, "a")) })
		}
		bubble.Sleep(time.Second / 2)
		assert.Zero(t, s.requests.Load())
		clients.Wait()
		assert.Equal(t, http.StatusOK, post(p, "a"))
		assert.EqualValues(t, 1, s.forgets.Load())
		assert.Empty(t, p.Warnings())
	})
}

func TestUnsavedCopyIsKeptUnlessAnotherOwnerMayHaveHadIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p, s := startForgetful(t)
		s.releaseStatus.Store(http.StatusConflict)
		forgets := func(shard sharding.ShardID, epoch sharding.Epoch) bool {
			visit(t, p, "a", shard, epoch)
			return s.forgets.Swap(0) > 0
		}
		assert.True(t, forgets(0, 1), "the node may have crashed")
		assert.False(t, forgets(0, 1))
		assert.False(t, forgets(0, 2))
		assert.True(t, forgets(0, 4))
		p.inheritUnreleased(protocol.ShardEpoch{Shard: 0, Epoch: 4}, protocol.ShardEpoch{Shard: 1, Epoch: 9})
		assert.False(t, forgets(1, 9))
		assert.True(t, forgets(3, 10), "it was split on another node")

		p.maxKeys = 2
		for i := range 20 {
			visit(t, p, fmt.Sprint(i), 0, 4)
		}
		assert.LessOrEqual(t, len(p.copies), 3*p.maxKeys)
	})
}

func TestReturnToAnOldCopyIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p, s := startForgetful(t)
		var log bytes.Buffer
		p.cfg.Type.Proxy.Forget, p.cfg.Logger = "", slog.New(slog.NewTextHandler(&log, nil))
		visit(t, p, "a", 0, 1)
		s.releaseStatus.Store(http.StatusConflict)
		visit(t, p, "a", 0, 3)
		assert.NotContains(t, log.String(), errOldCopy.Error())
		visit(t, p, "a", 0, 5)
		assert.Contains(t, log.String(), errOldCopy.Error())
	})
}
