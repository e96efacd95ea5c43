package dataplane

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

func TestAsksAreCountedByOutcome(t *testing.T) {
	w := newWorld(t, "a")
	n := w.node("a")
	defer close(w.kinds.gate)
	counted := func() map[string]uint64 {
		out := map[string]uint64{}
		for i, outcome := range Outcomes {
			counts, _ := n.Latencies("t").Asks[i].Read()
			for _, c := range counts {
				out[outcome] += c
			}
		}
		return out
	}
	_, err := n.ask(t, "x", probeMsg{Add: 1})
	require.NoError(t, err)
	_, err = n.ask(t, "x", probeMsg{Do: "fail"})
	require.Error(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-w.kinds.later; cancel() }()
	_, err = n.askFor(ctx, "y", probeMsg{Do: "later"})
	require.Error(t, err)
	require.Equal(t, map[string]uint64{"ok": 1, "error": 1, "unavailable": 0, "unknown": 1}, counted())

	replied := make(chan struct{}, 2)
	abandon, err := n.AskBatch("t", []Request{
		{Entity: "x", Payload: payload(probeMsg{Add: 1})}, {Entity: "z", Payload: payload(probeMsg{Do: "later"})},
	}, time.Minute, func(int, []byte, func() error) { replied <- struct{}{} })
	require.NoError(t, err)
	<-replied
	<-w.kinds.later
	abandon()
	abandon()
	require.Equal(t, map[string]uint64{"ok": 2, "error": 1, "unavailable": 0, "unknown": 2}, counted())

	_, err = n.Ask(t.Context(), "other", "x", payload(probeMsg{}), protocol.Command{})
	require.Error(t, err)
	require.Nil(t, n.Latencies("other"))
}
