package router_test

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/router"
	"github.com/droverhq/drover/sharding"
)

// idle is a cluster in which nobody has anything to do: frames end here, and every mailbox is empty.
type idle struct{ hub *router.Hub }

func (s *idle) Send(to sharding.Member, frame, _ []byte) error {
	if protocol.FrameKind(frame[1]) != protocol.FrameDepthQuery {
		return nil
	}
	m, err := protocol.DecodeFrame(frame)
	if q, ok := m.(*protocol.DepthQuery); ok && len(q.Paths) > 0 {
		answer, err := protocol.AppendFrame(nil, &protocol.Depths{
			ID:     q.ID,
			Depths: []protocol.PathDepth{{Path: q.Paths[0]}},
		})
		if err != nil {
			return err
		}
		return s.hub.Handle(to, answer)
	}
	return err
}

func (s *idle) SendNow(to sharding.Member, head, payload []byte) error {
	return s.Send(to, head, payload)
}

// everyStrategy runs f with a router over 100 idle nodes for each strategy.
func everyStrategy[T testing.TB](t T, run func(string, func(T)) bool, f func(T, *router.Router)) {
	for s := router.RoundRobin; s <= router.Broadcast; s++ {
		run(s.String(), func(t T) {
			started, cluster := time.Now(), &idle{}
			cluster.hub = router.NewHub(router.Config{
				Sender:     cluster,
				Now:        func() sharding.Instant { return sharding.Instant(time.Since(started) + 1) },
				Logger:     slog.New(slog.DiscardHandler),
				DeadLetter: func(d router.DeadLetter) { panic(d.Reason) },
			})
			t.Cleanup(func() { _ = cluster.hub.Close(t.Context()) })
			var members []router.Member
			for i := range 100 {
				node := sharding.NodeID(fmt.Sprintf("node-%03d", i))
				members = append(members, router.Member{Member: sharding.Member{Node: node}})
			}
			cluster.hub.SetMembers(members)
			// Depths are asked for once, so that what is measured is the sending alone.
			r, err := router.Open(cluster.hub, "/user/worker", s,
				router.MailboxDepthRefresh(time.Hour),
				router.MailboxDepthStaleAfter(0),
				router.ExtractPayloadKey(func(payload []byte) string { return keys[payload[1]] }))
			require.NoError(t, err)
			if s == router.SmallestMailbox {
				require.Eventually(t, func() bool {
					for _, one := range r.Stats() {
						if one.Depth < 0 {
							return false
						}
					}
					return true
				}, time.Minute, time.Millisecond)
			}
			f(t, r)
		})
	}
}

// messages are payloads of 100 bytes, each with a key of its own.
var messages, keys = func() (messages [256][]byte, keys [256]string) {
	for i := range messages {
		messages[i], keys[i] = make([]byte, 100), fmt.Sprintf("user-%05d", i)
		messages[i][1] = byte(i)
	}
	return messages, keys
}()

func BenchmarkTell(b *testing.B) {
	everyStrategy(b, b.Run, func(b *testing.B, r *router.Router) {
		b.ReportAllocs()
		for n := 0; b.Loop(); n++ {
			if err := r.Tell(messages[n%len(messages)]); err != nil {
				b.Fatal(err)
			}
		}
	})
}

func BenchmarkTellParallel(b *testing.B) {
	everyStrategy(b, b.Run, func(b *testing.B, r *router.Router) {
		b.ReportAllocs()
		b.RunParallel(func(pb *testing.PB) {
			for n := 0; pb.Next(); n++ {
				if err := r.Tell(messages[n%len(messages)]); err != nil {
					b.Error(err)
				}
			}
		})
	})
}
