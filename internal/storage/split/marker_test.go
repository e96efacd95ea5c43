package split

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/replication"
)

func TestMarker(t *testing.T) {
	live := Marker{Live: true, Initial: 300}
	assert.Equal(t, replication.Row{Key: []byte("\xffsplit"), Value: []byte{1, 0, 0, 1, 44}}, live.Row(),
		"it is stored")
	assert.Equal(t, live, FindMarker(replication.Row{Entity: "e"}, live.Row()))
	assert.Equal(t, Marker{Initial: 3}, FindMarker(Marker{Initial: 3}.Row()))
	assert.Zero(t, FindMarker(replication.Row{Entity: "e", Key: []byte(MarkerKey), Value: live.Row().Value}))
	assert.Zero(t, FindMarker(replication.Row{Key: []byte(MarkerKey), Value: []byte{1}}))
	_, owned := EntityOf(live.Row())
	assert.False(t, owned, "no split copies a marker")
}

func TestChildTakesTheRowsOfItsEntities(t *testing.T) {
	c := layout.NewLayout(3, 3, "", nil).Child(10)
	for i := range 1000 {
		id := fmt.Sprint("entity-", i)
		alarm := replication.Row{Key: append(make([]byte, 8), id...)}
		require.Equal(t, c.Takes(id), TakenBy(c)(replication.Row{Entity: id}))
		require.Equal(t, c.Takes(id), TakenBy(c)(alarm), "a row of the alarm index")
	}
}
