package dispatch

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
)

// life is a node that is starting until one of its channels is closed.
type life struct{ ready, closing chan struct{} }

func (l life) Ready() <-chan struct{}   { return l.ready }
func (l life) Closing() <-chan struct{} { return l.closing }

func (l life) Await() bool {
	select {
	case <-l.closing:
		return false
	case <-l.ready:
		return true
	}
}

var peer = transport.Peer{Member: sharding.Member{Node: "peer"}}

// A replication frame that arrives during the start is delivered once the node is ready, and dropped if the start
// fails.
func TestEarlyFramesWait(t *testing.T) {
	for _, starts := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			l := life{make(chan struct{}), make(chan struct{})}
			d := New(l, nil, &rpc.Mux{}, slog.New(slog.DiscardHandler))
			go d.Frame(peer, transport.Records, []byte("early"))
			synctest.Wait()
			var got []string
			d.SetConsumers(Consumers{Replication: func(_ sharding.Member, frame []byte) error {
				got = append(got, string(frame))
				return nil
			}})
			var want []string
			if starts {
				want = []string{"early"}
				close(l.ready)
			} else {
				close(l.closing)
			}
			synctest.Wait()
			assert.Equal(t, want, got)
		})
	}
}

// Every malformed frame is counted, but a flood from one peer is logged once.
func TestBadFramesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := life{ready: make(chan struct{})}
		close(l.ready)
		var log bytes.Buffer
		var bad atomic.Uint64
		d := New(l, nil, &rpc.Mux{}, slog.New(slog.NewTextHandler(&log, nil)))
		d.SetConsumers(Consumers{
			BadFrames:   &bad,
			Replication: func(sharding.Member, []byte) error { return errors.New("malformed") },
		})
		for _, class := range []transport.Class{transport.Records, transport.Snapshots, transport.Control} {
			d.Frame(peer, class, []byte("junk"))
		}
		assert.EqualValues(t, 3, bad.Load())
		assert.Equal(t, 1, strings.Count(log.String(), "\n"))
		assert.Contains(t, log.String(), "dropped an unreadable replication frame")
	})
}
