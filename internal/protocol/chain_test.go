package protocol

import (
	"encoding/binary"
	"fmt"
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

func TestChainAndUnknownStatusTravel(t *testing.T) {
	for _, m := range []Message{
		&Deliver{Type: "t", Mode: Ask, Ask: 1, Seq: 1, Entity: "e", Waiting: Chain("").With("t", "a")},
		&Reply{Ask: 1, Status: StatusUnknown, Payload: []byte("the latest records may be lost")},
	} {
		frame, err := AppendFrame(nil, m)
		require.NoError(t, err)
		got, err := DecodeFrame(frame)
		require.NoError(t, err)
		assert.Equal(t, m, got)
	}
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

func TestTraceTravels(t *testing.T) {
	for _, waiting := range []Chain{"", Chain("").With("t", "a")} {
		traced := Deliver{Type: "t", Entity: "e", Waiting: waiting, Trace: "opaque"}
		frame, err := AppendFrame(nil, &traced)
		require.NoError(t, err)
		var got Deliver
		require.NoError(t, DecodeDeliver(frame, &got))
		assert.Equal(t, traced, got)
	}
}
