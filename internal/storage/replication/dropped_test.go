package replication

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding"
)

func TestSalvageIgnoresDroppedState(t *testing.T) {
	old, reused := Place{"cart", 0}, Place{"cart", 1}
	wasDown := Remains{
		Roster: Roster{Revision: 5, Shards: map[sharding.TypeName]uint32{"cart": 4}}, Replicas: []Kept{{Place: old}},
	}
	current := Remains{Roster: Roster{Revision: 12, Dropped: map[sharding.TypeName]uint64{"cart": 10}}}
	s := Salvaged([]Remains{wasDown, current})
	assert.Empty(t, s.Shards)
	assert.Empty(t, s.Best)

	current.Roster.Shards = map[sharding.TypeName]uint32{"cart": 2}
	current.Replicas = []Kept{{Place: reused, Head: Head{Life: 10}}}
	s = Salvaged([]Remains{wasDown, current})
	assert.Equal(t, map[Place]Choice{reused: {current.Replicas[0], 1}}, s.Best)
}
