package proxy

import (
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/testkit/bubble"
)

// The server answers its check with 503, and each key with the status that is its name.
func TestServerThatShedsLoadIsAlive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := startOwner(t, func(w http.ResponseWriter, r *http.Request) {
			status, err := strconv.Atoi(r.Header.Get(headerKey))
			if err != nil {
				status = http.StatusServiceUnavailable
			}
			w.WriteHeader(status)
			if status != http.StatusOK {
				w.Write([]byte("no"))
			}
		})
		for _, id := range []string{"200", "401", "429", "500", "503"} {
			activeKey(t, p, id, &fakeLease{})
		}
		checkAfter := func(ids ...string) error {
			bubble.Sleep(3 * time.Second)
			for _, id := range ids {
				post(p, id)
			}
			return p.checkOnce(t.Context(), new(time.Now()))
		}
		assert.NoError(t, checkAfter("200", "503"))
		assert.NoError(t, checkAfter("200", "429"))
		assert.Error(t, checkAfter("200"), "it asks to be drained")
		assert.Error(t, checkAfter("429"), "it serves nobody")
		p.shedding.streamed.Store(true)
		assert.NoError(t, checkAfter("429"), "it is full, and serves its streams")
		assert.Error(t, checkAfter("401", "503"), "it serves nobody")
		assert.Error(t, checkAfter("200", "500"), "it is broken")
	})
}

func TestRequestsThatHangAreFailures(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		p := startOwner(t, func(_ http.ResponseWriter, r *http.Request) {
			if r.Header.Get(headerKey) == "hangs" {
				<-release
			}
		})
		activeKey(t, p, "a", &fakeLease{})
		activeKey(t, p, "hangs", &fakeLease{})
		post(p, "a")
		p.responses.Take(time.Minute)
		for range 10 {
			go post(p, "hangs")
		}
		bubble.Sleep(3 * time.Second)
		period, _ := p.responses.Take(3 * time.Second)
		assert.Positive(t, period.Failed)

		p.keys["hangs"].disconnect()
		bubble.Sleep(time.Second)
		period, _ = p.responses.Take(time.Second)
		assert.Zero(t, period.Failed, "a server without keys has no chance to answer")
		close(release)
	})
}
