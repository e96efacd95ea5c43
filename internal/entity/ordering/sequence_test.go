package ordering

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestGapWhenThePreviousOwnerGoes(t *testing.T) {
	const grace = time.Second
	movedAt := sharding.Instant(0).Add(time.Minute)
	// moved has sent 1 and 2 to the source, asked it to relay their notice, and opened the route to the next owner.
	moved := func(next sharding.Member) *Sequence {
		s := &Sequence{}
		s.Open(&protocol.ShardRecord{Owner: source, Epoch: 1}, Range{})
		s.Next()
		s.Next()
		numbers, _ := s.Close()
		s.Moved(numbers, movedAt)
		s.Open(&protocol.ShardRecord{Owner: next, Epoch: 2}, Range{})
		return s
	}
	gap := func(s *Sequence) Range {
		numbers, _ := s.Gap()
		return numbers
	}

	t.Run("the sender settles its numbers", func(t *testing.T) {
		s := moved(self)
		assert.True(t, s.MemberGone(source, movedAt.Add(grace), grace))
		assert.Equal(t, Range{1, 2}, gap(s))
	})
	t.Run("what it has forwarded while shutting down may still arrive", func(t *testing.T) {
		s := moved(self)
		assert.False(t, s.MemberGone(source, movedAt.Add(grace-time.Millisecond), grace))
		assert.Zero(t, gap(s))
	})
	t.Run("the gap of a later route is kept", func(t *testing.T) {
		s := moved(self)
		s.Next()
		lost, _ := s.Close()
		s.Open(&protocol.ShardRecord{Owner: sharding.Member{Node: "c"}, Epoch: 3}, lost)
		assert.False(t, s.MemberGone(source, movedAt.Add(grace), grace))
		assert.Equal(t, Range{3, 3}, gap(s))
	})
	t.Run("nobody is left to tell if it owns the route too", func(t *testing.T) {
		s := moved(source)
		assert.False(t, s.MemberGone(source, movedAt.Add(grace), grace))
		assert.Zero(t, gap(s))
	})
}
