package node

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// startWithSidecar starts a node with its own service, which counts commands. At version 0 that is down.
func (f *fleet) startWithSidecar(name string, initial int32) (*member, *atomic.Int32) {
	version := new(atomic.Int32)
	version.Store(initial)
	s := bubble.Serve(f.t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request contract.Request
		_ = json.NewDecoder(r.Body).Decode(&request)
		switch v := version.Load(); {
		case v == 0:
			panic(http.ErrAbortHandler)
		case request.Op == contract.OpDescribe:
			fmt.Fprintf(w, `{"v":1,"name":"hits","version":%d}`, v)
		case request.Entities[0].Turns[0].Command == "fill":
			var writes []string
			for i := range 500 { // too much to be sent unasked
				writes = append(writes, fmt.Sprintf(`["c","%03d","%01000d"]`, i, i))
			}
			fmt.Fprintf(w, `{"entities":[{"version":%d,"state":0,"turns":[{"reply":0,"writes":[%s]}]}]}`, v,
				strings.Join(writes, ","))
		case request.Entities[0].Turns[0].Command == "find" && len(request.Entities[0].Collections["c"].Entries) == 0:
			fmt.Fprintf(w, `{"entities":[{"version":%d,"need":[{"collection":"c","keys":["499"]}]}]}`, v)
		default:
			n, _ := strconv.Atoi(string(request.Entities[0].State))
			fmt.Fprintf(w, `{"entities":[{"version":%d,"state":%d,"turns":[{"reply":%[2]d}]}]}`, v, n+1)
		}
	}))
	f.t.Cleanup(s.Close)
	c := f.servingAt(name, s.URL)
	c.Types[1].Shards = 1
	return f.start(c), version
}

// Only a node whose service has never answered is unready, and only while that of a peer does.
func TestRolloutStopsAtASilentService(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		a, first := f.startWithSidecar("a", 0)
		a.becomesReady(t)
		first.Store(1)
		bubble.Sleep(3 * time.Second)
		b, second := f.startWithSidecar("b", 0)
		assert.Never(t, func() bool { return b.admin.Ready().Ready }, 10*time.Second, poll)
		assert.Contains(t, b.loadingServices(), "it answers on node a")
		second.Store(1)
		b.becomesReady(t)
		bubble.Sleep(time.Second)
		second.Store(0)
		assert.Never(t, func() bool { return !b.admin.Ready().Ready }, 20*time.Second, poll)
	})
}

// A node can start while the service is down everywhere, even if its peer has had no request since.
func TestStartDuringAnOutageOfTheService(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		a, version := f.startWithSidecar("a", 1)
		a.becomesReady(t)
		bubble.Sleep(3 * time.Second)
		version.Store(0)
		b, _ := f.startWithSidecar("b", 0)
		b.becomesReady(t)
	})
}

// An entity that new code has written stays available after its shard has moved to a node with old code.
func TestRolloutOfAHigherStateVersion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		old, _ := f.startWithSidecar("old", 1)
		f.settled()
		f.startWithSidecar("new", 2)
		f.settled()
		require.NoError(t, old.admin.Pause(t.Context(), true))
		for i, owner := range []sharding.NodeID{"old", "new", "old", "old"} {
			require.NoError(t, old.admin.MoveShard(t.Context(), "hits", 0, owner))
			bubble.Sleep(3 * time.Second)
			require.Equal(t, owner, old.data.Record("hits", 0).Owner.Node)
			assert.Equal(t, fmt.Sprint("200 ", i+1), old.hit(t, "x", "add"))
		}
		require.Equal(t, "200 0", old.hit(t, "x", "fill"))
		assert.Equal(t, "200 1", old.hit(t, "x", "find"), "the peer's service can ask for entries of a collection")
	})
}

// A node that has just stopped is forgotten as soon as its lease has expired.
func TestForgetWaitsForTheLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		a := f.start(f.config("a"))
		f.settled()
		b := f.start(f.config("b"))
		f.settled()
		require.NoError(t, f.stop(b))
		require.NoError(t, a.admin.Forget(t.Context(), "b"))
	})
}
