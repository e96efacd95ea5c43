package protocol

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

// chained is the body of a Deliver whose second flags and chain are what a peer may send.
func chained(more byte, chain string) []byte {
	b := append([]byte{flagMore | byte(Ask), 1, 't', 0, 0, 0}, make([]byte, 16)...)
	b = append(b, 1, 0, more)
	b = binary.AppendUvarint(b, uint64(len(chain)))
	return append(append(b, chain...), 1, 'e')
}

func names(c Chain) (all []string) {
	for t, id := range c.All() {
		all = append(all, fmt.Sprint(t, "/", id))
	}
	return all
}

// A chain names who waits, in order, and forgets the first where it is full. A peer reads what was sent.
func TestChain(t *testing.T) {
	var c Chain
	assert.Empty(t, names(c))
	var want []string
	for i := range MaxChain + 3 {
		id := strings.Repeat("x", i*50)
		c = c.With("t", id)
		want = append(want, "t/"+id)
		want = want[max(0, len(want)-MaxChain):]
		require.Equal(t, want, names(c))
	}
	full, err := decodeData(FrameDeliver, chained(1, string(c)))
	require.NoError(t, err)
	assert.Equal(t, want, names(full.(*Deliver).Waiting))
	for range c.All() {
		break // those who have seen enough may stop
	}
}

// Nothing that version 2 has brought is sent before all nodes read it. A message goes without its chain; an answer
// that earlier releases do not know is an error.
func TestFormsOfVersion2(t *testing.T) {
	ask := Deliver{Type: "t", Mode: Ask, Ask: 1, Seq: 1, Entity: "e"}
	old, err := AppendFrameUnder(1, nil, &ask)
	require.NoError(t, err)
	ask.Waiting = Chain("").With("t", "a")
	bare, err := AppendFrameUnder(1, nil, &ask)
	require.NoError(t, err)
	assert.Equal(t, old, bare)
	assert.NotEmpty(t, ask.Waiting, "the message itself is as it was")
	whole, err := AppendFrameUnder(2, nil, &ask)
	require.NoError(t, err)
	assert.False(t, slices.Equal(old, whole))
	m, err := DecodeFrame(whole)
	require.NoError(t, err)
	assert.Equal(t, &ask, m)

	reply := &Reply{Ask: 1, Status: StatusUnknown, Payload: []byte("the latest records may be lost")}
	_, err = AppendFrameUnder(1, nil, reply)
	require.ErrorIs(t, err, ErrInactive)
	b, err := AppendFrameUnder(2, nil, reply)
	require.NoError(t, err)
	m, err = DecodeFrame(b)
	require.NoError(t, err)
	assert.Equal(t, reply, m)
}

// What a message without a chain costs on its way is what it did before there were chains.
func TestOnlyAsksOfEntitiesGrow(t *testing.T) {
	with, err := appendData(nil, &Deliver{Type: "t", Entity: "e", Waiting: Chain("").With("t", "a")})
	require.NoError(t, err)
	without, err := appendData(nil, &Deliver{Type: "t", Entity: "e"})
	require.NoError(t, err)
	assert.Len(t, with, len(without)+1+1+4)
	assert.Equal(t, sharding.TypeName("t"), func() sharding.TypeName {
		m, err := decodeData(FrameDeliver, without)
		require.NoError(t, err)
		return m.(*Deliver).Type
	}())
}

func TestTraceTravelsFromItsVersionOn(t *testing.T) {
	for _, waiting := range []Chain{"", Chain("").With("t", "a")} {
		plain := Deliver{Type: "t", Entity: "e", Waiting: waiting}
		traced := plain
		traced.Trace = "opaque"

		frame, err := AppendFrameUnder(VersionOfTraces, nil, &traced)
		require.NoError(t, err)
		var got Deliver
		require.NoError(t, DecodeDeliver(frame, &got))
		assert.Equal(t, traced, got)

		frame, err = AppendFrameUnder(VersionOfTraces-1, nil, &traced)
		require.NoError(t, err)
		want, err := AppendFrameUnder(VersionOfTraces-1, nil, &plain)
		require.NoError(t, err)
		assert.Equal(t, want, frame)
	}
}
