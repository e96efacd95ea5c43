package node

import (
	"bytes"
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A node that is stopped serves commands until its running effect has finished, and does not repeat that.
func TestShutdownLetsEffectsFinish(t *testing.T) { bubble.Test(t, testShutdownLetsEffectsFinish) }

func testShutdownLetsEffectsFinish(t *testing.T) {
	f := newFleet(t)
	var attempts, answers atomic.Int32
	finish := make(chan struct{})
	s := bubble.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch body, _ := io.ReadAll(r.Body); {
		case contract.HasOp(body, contract.OpDescribe):
			io.WriteString(w, `{"v":1,"name":"mailer","version":1}`)
		case contract.HasOp(body, contract.OpEffect):
			attempts.Add(1)
			select {
			case <-finish:
				io.WriteString(w, `{"value":1}`)
			case <-r.Context().Done():
			}
		case bytes.Contains(body, []byte(`"command":"mail"`)):
			io.WriteString(w, `{"entities":[{"turns":[{"reply":1,"effects":[{"name":"mail","then":"sent"}]}]}]}`)
		default:
			answers.Add(int32(bytes.Count(body, []byte(`"answer":"sent"`))))
			io.WriteString(w, `{"entities":[{"turns":[{"reply":1}]}]}`)
		}
	}))
	defer s.Close()
	c := f.servingAt("a", s.URL)
	c.ShutdownTimeout = 2 * patience
	m := f.start(c)
	f.settled()
	require.Equal(t, "200 1", m.hit(t, "x", "mail"))
	require.Eventually(t, func() bool { return attempts.Load() == 1 }, patience, poll)
	m.cancel()
	require.Eventually(t, m.life.stopping.Load, patience, poll)
	require.Equal(t, "200 1", m.hit(t, "x", "get"))
	close(finish)
	require.NoError(t, f.stop(m))

	m = f.start(c)
	f.settled()
	require.Equal(t, "200 1", m.hit(t, "x", "get"))
	require.Eventually(t, func() bool { return answers.Load() > 0 }, patience, poll)
	require.NoError(t, f.stop(m))
	require.EqualValues(t, 1, attempts.Load())
}
