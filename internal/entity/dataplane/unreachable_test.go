package dataplane

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

func TestAsksToAnUnreachablePeerEnd(t *testing.T) {
	w := newWorld(t, "a", "b")
	_, err := w.node("a").ask(t, "e", probeMsg{})
	require.NoError(t, err)
	owner, _ := w.owner("e")
	caller := w.other(owner)

	result := make(chan error, 1)
	go func() { _, err := caller.ask(t, "e", probeMsg{Do: "later"}); result <- err }()
	answer := <-w.kinds.later
	caller.SetUnreachable([]sharding.Member{owner.self})
	require.ErrorIs(t, <-result, sharding.ErrGone)
	require.True(t, caller.CutOff())
	answer(1, nil)

	caller.SetUnreachable(nil)
	require.False(t, caller.CutOff())
	_, err = caller.ask(t, "e", probeMsg{})
	require.NoError(t, err)
}
