package proxy

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/splitter"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// These tests control the lease of one owner. Those of whole clusters are in package node.

type fakeLease struct{ expired, leaving, splitting atomic.Bool }

func (l *fakeLease) Held() bool             { return !l.expired.Load() }
func (l *fakeLease) Leaving() bool          { return l.leaving.Load() }
func (l *fakeLease) Splitting() bool        { return l.splitting.Load() }
func (*fakeLease) Context() context.Context { return context.Background() }
func (*fakeLease) Count()                   {}
func (*fakeLease) AddConnections(int)       {}
func (*fakeLease) AddSent(int)              {}
func (*fakeLease) Touch()                   {}

func (l *fakeLease) Wait(ctx context.Context) (err error) {
	for err == nil && !l.Held() {
		err = wait.For(ctx, 10*time.Millisecond)
	}
	return err
}

type fakeContext struct {
	sharding.Context
	stopped bool
}

func (c *fakeContext) StopSelf() { c.stopped = true }

func startOwner(t *testing.T, server http.HandlerFunc) *Proxy {
	typ := config.DefaultType()
	typ.URL = bubble.Serve(t, server).URL
	typ.Proxy.Listen, typ.Proxy.Key, typ.Proxy.Release = "127.0.0.1:0", "path:/docs/{key}", "/release"
	p, err := New(t.Context(), Config{
		Type: typ, Hosts: true, HandoffTimeout: 10 * time.Second, Network: bubble.Network(t, "owner"),
		Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	t.Cleanup(func() { p.Close() })
	p.cluster.Silent = func() []sharding.Member { return nil }
	go p.supervise(t.Context())
	return p
}

func activeKey(t *testing.T, p *Proxy, id string, l lease) *key {
	k := p.newKey(id, 1, l)
	_, err := k.Receive(&fakeContext{}, true)
	require.NoError(t, err)
	return k
}

// post sends a request as an entry node would, and returns the status.
func post(p *Proxy, id string) int { return sendAsPeer(p, http.MethodPost, id) }

func sendAsPeer(p *Proxy, method, id string) int {
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, "/docs/"+id, strings.NewReader("edit"))
	r.Header = http.Header{headerType: {"doc"}, headerKey: {id}, headerEpoch: {"1"}}
	(&Server{proxies: map[string]*Proxy{"doc": p}}).servePeer(w, r)
	return w.Code
}

func TestLeaseExpiresWhileTheOwnerConnects(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var received atomic.Int32
		p, l := startOwner(t, func(http.ResponseWriter, *http.Request) { received.Add(1) }), &fakeLease{}
		k := activeKey(t, p, "a", l)
		require.Equal(t, http.StatusOK, post(p, "a"))
		received.Store(0)
		p.toServer.CloseIdleConnections()
		p.toServer = newTransport(serverIdleTimeout, func(ctx context.Context, address string) (net.Conn, error) {
			l.expired.Store(true)
			return p.cfg.Network.Dial(ctx, address)
		})

		assert.Equal(t, http.StatusServiceUnavailable, post(p, "a"), "the entry node may try the next owner")
		assert.Zero(t, received.Swap(0), "requests")

		bubble.Sleep(2 * serverIdleTimeout)
		l.expired.Store(false)
		k.Stop(nil)
		assert.Zero(t, received.Load(), "releases")
	})
}

// A node whose processors are busy adds hardly any workers, so it calls Stop for a few keys at a time.
func TestOneWorkerReleasesAllKeysInTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var released atomic.Int32
		p := startOwner(t, func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/release" {
				bubble.Sleep(300 * time.Millisecond)
				released.Add(1)
			}
		})
		l, keys := &fakeLease{}, make([]*key, 100)
		for i := range keys {
			keys[i] = activeKey(t, p, fmt.Sprint(i), l)
			post(p, keys[i].id)
		}
		activeKey(t, p, "stays", &fakeLease{})
		l.leaving.Store(true)
		began := time.Now()
		for _, k := range keys[1:] {
			k.Stop(nil)
		}
		assert.Less(t, time.Since(began), p.cfg.HandoffTimeout)
		assert.Equal(t, http.StatusOK, post(p, "stays"))

		ctx := &fakeContext{}
		_, err := keys[0].Receive(ctx, true)
		require.NoError(t, err)
		assert.True(t, ctx.stopped, "after an aborted split, a released key makes way for a new entity")
		keys[0].Stop(ctx)
		assert.EqualValues(t, len(keys), released.Load())
	})
}

func TestLongPollDoesNotAbortASplit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := startOwner(t, func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/release" {
				<-t.Context().Done()
			}
		})
		p.cfg.HandoffTimeout = time.Minute
		l := &fakeLease{}
		k := activeKey(t, p, "a", l)
		go post(p, "a")
		bubble.Sleep(time.Second)
		l.splitting.Store(true)
		began := time.Now()
		k.Stop(nil)
		assert.Less(t, time.Since(began), splitter.MaxStop)
	})
}

func TestEventStreamDoesNotDelayAMove(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := startOwner(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/release" {
				w.Header().Set("Content-Type", "Text/Event-Stream ; charset=utf-8")
				w.(http.Flusher).Flush()
				<-r.Context().Done()
			}
		})
		k := activeKey(t, p, "a", &fakeLease{})
		go sendAsPeer(p, http.MethodGet, "a")
		bubble.Sleep(time.Second)
		began := time.Now()
		k.Stop(nil)
		assert.Less(t, time.Since(began), time.Second)
	})
}

func TestServerThatAnswersIsAlive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var status atomic.Int32
		p := startOwner(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/" {
				bubble.Sleep(5 * time.Second)
			} else {
				w.WriteHeader(int(status.Load()))
			}
		})
		p.cfg.Type.Proxy.HealthTimeout = 3 * time.Second
		activeKey(t, p, "a", &fakeLease{})
		check := func(answer int32) error {
			status.Store(answer)
			time.AfterFunc(2500*time.Millisecond, func() { post(p, "a") })
			return p.checkOnce(t.Context(), new(time.Now()))
		}
		assert.NoError(t, check(http.StatusNotFound))
		assert.Error(t, check(http.StatusBadGateway))
		assert.ErrorContains(t, p.checkOnce(t.Context(), new(time.Now())), "proxy.health_timeout")
		p.cfg.Type.Proxy.HealthTimeout = 6 * time.Second
		assert.NoError(t, p.checkOnce(t.Context(), new(time.Now())))
	})
}

// A server whose handlers hang may still write to its open streams. That must not keep it healthy for ever.
func TestServerThatOnlyWritesFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := startOwner(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
		p.cfg.Type.Proxy.HealthTimeout = 2 * time.Second
		check := func(respondedAt time.Time) error {
			time.AfterFunc(time.Second, func() { raise(&p.wrote) })
			return p.checkOnce(t.Context(), &respondedAt)
		}
		assert.NoError(t, check(time.Now()))
		assert.Error(t, check(time.Now().Add(-maxUnresponsive-time.Second)))
	})
}
