package proxy

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// startStreams starts an owner whose server answers a GET with an event stream, and never answers any other request.
func startStreams(t *testing.T, release time.Duration) *Proxy {
	return startOwner(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/release" {
			bubble.Sleep(release)
			return
		}
		if r.Method == http.MethodGet {
			w.Header().Set("Content-Type", "text/event-stream")
			w.(http.Flusher).Flush()
		}
		<-t.Context().Done()
	})
}

func TestTooFewShardsAreReported(t *testing.T) {
	for shards, warnings := range map[int]int{10: 1, 400: 0} {
		bubble.Test(t, func(t *testing.T) {
			p := startStreams(t, 0)
			p.cfg.Type.Proxy.WaitFor = config.WaitForStreams
			for i := range 40 {
				k := activeKey(t, p, fmt.Sprint(i), &fakeLease{})
				k.shard = sharding.ShardOf(k.id, uint32(shards))
				go sendAsPeer(p, http.MethodGet, k.id)
			}
			bubble.Sleep(2 * time.Second)
			assert.Len(t, p.Warnings(), warnings, shards)
		})
	}
}

func TestStreamsCloseAfterTheRequestsOfTheirShard(t *testing.T) {
	for _, cause := range []string{"handoff", "split", "split in which the poll stays"} {
		bubble.Run(t, cause, func(t *testing.T) {
			p, moving := startStreams(t, 0), &fakeLease{}
			polledLease, want := moving, 5.0
			if strings.HasSuffix(cause, "stays") {
				polledLease, want = &fakeLease{}, 0
			}
			room, elsewhere := activeKey(t, p, "room", moving), activeKey(t, p, "elsewhere", moving)
			elsewhere.shard++
			activeKey(t, p, "polled", polledLease)
			go sendAsPeer(p, http.MethodGet, "room")
			go sendAsPeer(p, http.MethodGet, "elsewhere")
			go post(p, "polled")
			bubble.Sleep(time.Second)
			moving.leaving.Store(cause == "handoff")
			moving.splitting.Store(cause != "handoff")
			began := time.Now()
			elsewhere.Stop(nil)
			assert.Less(t, time.Since(began), time.Second)
			room.Stop(nil)
			assert.InDelta(t, want, time.Since(began).Seconds(), 0.5)
		})
	}
}

func TestStreamsThatCloseLastAreReleasedInTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p, l := startStreams(t, 250*time.Millisecond), &fakeLease{}
		keys := []*key{activeKey(t, p, "polled", l)}
		go post(p, "polled")
		for i := range 900 { // their releases take 7 s
			keys = append(keys, activeKey(t, p, fmt.Sprint(i), l))
			go sendAsPeer(p, http.MethodGet, fmt.Sprint(i))
		}
		bubble.Sleep(time.Second)
		l.leaving.Store(true)
		for _, k := range keys {
			k.Stop(nil)
		}
		assert.Zero(t, p.failedReleases.Load())
	})
}

func TestQueueOfReleasesIsNoMereWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p, l := startStreams(t, 300*time.Millisecond), &fakeLease{}
		var keys []*key
		for i := range 3 * maxReleases {
			keys = append(keys, activeKey(t, p, fmt.Sprint(i), l))
			go sendAsPeer(p, http.MethodGet, fmt.Sprint(i))
		}
		bubble.Sleep(time.Second)
		l.leaving.Store(true)
		for _, k := range keys {
			k.Stop(nil)
		}
		assert.InDelta(t, 0.3, p.Waited(keys[0].shardEpoch()).Seconds(), 0.05)
	})
}
