package admin

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestAwaitsReplica(t *testing.T) {
	type stores = []sharding.Incarnation
	a, b, c, d := sharding.Incarnation{1}, sharding.Incarnation{2}, sharding.Incarnation{3}, sharding.Incarnation{4}
	two := stores{a, b}
	for name, tc := range map[string]struct {
		copies  protocol.Copies
		standby int
		hosts   stores
		want    bool
	}{
		"a second standby is copied":  {protocol.Copies{Set: two, Min: 2, Standby: b, Second: c}, 2, two, true},
		"it is not planned yet":       {protocol.Copies{Set: two, Min: 2, Standby: b}, 2, stores{a, b, c}, true},
		"a former replica is back":    {protocol.Copies{Set: two, Min: 2, Former: stores{c}}, 2, stores{a, b, c}, true},
		"a former replica is awaited": {protocol.Copies{Set: two, Min: 2, Former: stores{c}}, 2, stores{d}, false},
		"no host is left":             {protocol.Copies{Set: two, Min: 2, Standby: b}, 2, two, false},
		"the only standby moves":      {protocol.Copies{Set: two, Min: 2, Standby: c}, 1, stores{a, b, c}, false},
		"one replica may stop":        {protocol.Copies{Set: two, Min: 1, Second: c}, 2, stores{a, b, c}, false},
		"all are in sync":             {protocol.Copies{Set: stores{a, b, c}, Min: 2}, 2, stores{a, b, c, d}, false},
	} {
		assert.Equal(t, tc.want, awaitsReplica(&tc.copies, tc.standby, tc.hosts), name)
	}
}
