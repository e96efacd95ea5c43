package entity

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A key can be hot although none of its entities is.
func TestTheEntitiesOfAKeyAreCountedTogether(t *testing.T) {
	r, m := &Runtime{cfg: Config{KeySeparator: ":"}}, &meter{}
	s := &shard{rt: r}
	r.shards.set(s)
	for i := range 1000 {
		m.addHot(&cell{shard: s, id: fmt.Sprint("acme:", i)}, 1)
	}
	keys := m.hotKeys.Report("t", r.Has, time.Second, 1000)
	require.Len(t, keys, 1)
	assert.Equal(t, "acme", string(keys[0].ID))
	assert.EqualValues(t, 1000*1000, keys[0].Rate)
}
