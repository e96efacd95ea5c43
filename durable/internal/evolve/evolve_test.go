package evolve

import (
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/encoding/codec"
)

// bitmap keeps the slice that it is decoded from.
type bitmap struct{ bits []byte }

func (m bitmap) MarshalBinary() ([]byte, error) { return m.bits, nil }

func (m *bitmap) UnmarshalBinary(b []byte) error { m.bits = b; return nil }

// A state that shared memory with its stored bytes would change them too, and never be found to have changed.
func TestDecodedValueSharesNoMemory(t *testing.T) {
	stored := []byte{0x82, 0x41, 1, 0x41, 2}
	maps, _, err := Read[[]bitmap](stored)
	require.NoError(t, err)
	maps[0].bits[0]++
	maps[0].bits = append(maps[0].bits, 7, 7)
	assert.Equal(t, []byte{0x82, 0x41, 1, 0x41, 2}, stored)
	assert.Equal(t, []byte{2}, maps[1].bits)
}

func TestUnstorableResultOfFromIsAnError(t *testing.T) {
	c := Chain{AddedBy: "From", Version: 2}
	require.NoError(t, AddUpgrade(&c, 1, func(b []byte) string { return string(b) }))
	_, err := c.Upgrade(1, []byte{0x41, 0xff})
	require.ErrorContains(t, err, "the result of durable.From cannot be stored: string is not valid UTF-8")
}

// changed applies a change of a program with the state S to a stored state.
func changed[S any](t *testing.T, stored any, change func(*S)) ([]byte, error) {
	b, err := codec.Encode(nil, &stored, codec.Unchecked)
	require.NoError(t, err)
	c := Chain{Version: 1, Type: reflect.TypeFor[S]()}
	s, was, err := c.Decode(append([]byte{1}, b...))
	require.NoError(t, err)
	change(s.(*S))
	now, err := wire.EncodeValue(s, codec.Stored)
	require.NoError(t, err)
	return Merge(c.Type, was, now, true)
}

func TestUnknownFieldsSurviveOrTheChangeIsRefused(t *testing.T) {
	type object = map[string]any
	type inner struct {
		N int `json:"n,omitempty"`
	}
	type state struct {
		Name  string            `json:"name,omitempty"`
		Inner inner             `json:"inner,omitempty"`
		Days  map[time.Time]int `json:"days,omitempty"`
	}
	becomes := func(want, stored object, change func(*state)) {
		t.Helper()
		got, err := changed(t, stored, change)
		require.NoError(t, err)
		b, err := codec.Encode(nil, &want, codec.Unchecked)
		require.NoError(t, err)
		assert.Equal(t, b, got)
	}
	becomes(object{"name": "b", "x": 1}, object{"NAME": "a", "x": 1}, func(s *state) { s.Name = "b" })
	becomes(object{"x": 1}, object{"NAME": "a", "x": 1}, func(s *state) { s.Name = "" })
	becomes(object{"inner": object{"n": 1, "x": 1}}, object{"inner": object{"x": 1}}, func(s *state) { s.Inner.N = 1 })
	becomes(object{"inner": object{"x": 1}}, object{"inner": object{"n": 1, "x": 1}}, func(s *state) { s.Inner.N = 0 })

	// The key was stored as seconds. It must not be taken for an unknown field and come back after its deletion.
	_, err := changed(t, object{"days": map[int]int{86400: 1}, "x": 1}, func(s *state) {
		s.Days = map[time.Time]int{time.Unix(5, 0): 1}
	})
	require.ErrorContains(t, err, "has fields that this program does not know")
}
