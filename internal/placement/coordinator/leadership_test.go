package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

func TestNothingOfATermOutlastsIt(t *testing.T) {
	r := newRig(t, Config{})
	r.cluster(4, "", "a", "b")
	r.answer(r.contact("a", 0, 1))
	r.step(Ticked{})
	r.m.refusing = []sharding.Member{who("b")}
	r.step(Deposed{})
	assert.Equal(t, New(r.m.cfg).leadership, r.m.leadership)
}

// An entry of this server's earlier term may commit in its next one, and must not end another request.
func TestEntryOfAnEarlierTermAnswersNoRequest(t *testing.T) {
	r := newRig(t, Config{})
	r.cluster(4, "", "a")
	r.step(Deposed{})
	r.lead(2)
	earlier := of[Propose](r.step(Requested{ID: 7, Request: Pause{On: true}}))
	r.step(Deposed{})
	r.lead(3)
	later := of[Propose](r.step(Requested{ID: 8, Request: Pause{On: true}}))
	require.Len(t, earlier, 1)
	require.Len(t, later, 1)
	assert.NotEqual(t, earlier[0].Entry.Command, later[0].Entry.Command)
}
