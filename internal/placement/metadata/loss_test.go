package metadata

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Each loss is dated well after the one before, even if a clock has been ahead, and by the clock where possible.
func TestTimeOfALoss(t *testing.T) {
	const hour, day = 3_600_000, 24 * 3_600_000
	const version = protocol.VersionOfStateLoss
	w := newDropping(t, version, protocol.PersistEmbedded)
	owner, _ := w.s.Shard("cart", 0)
	loseVolume := func(now int64) int {
		w.home(1, owner.Owner, "")
		node := owner.Owner.Node
		w.stop(node)
		body := &protocol.GiveUpStore{Store: diskOf(node)}
		w.apply(&protocol.Entry{V: version, Now: now, Kind: protocol.KindGiveUpStore, GiveUpStore: body}, "")
		owner.Owner = w.restart(sharding.NodeID([]byte{node[0] + 1}), cartRegion(4, protocol.PersistEmbedded))
		w.home(0, owner.Owner, "")
		return int(w.s.LostAt("cart"))
	}
	w.s.now = 10 * hour
	assert.Equal(t, hour, loseVolume(hour), "the log's time is ahead")
	assert.Equal(t, 2*hour, loseVolume(2*hour))
	assert.Equal(t, 2*hour+1, loseVolume(2*hour))
	assert.Equal(t, 20*hour, loseVolume(20*hour), "the clock is ahead")
	assert.Equal(t, 37*hour, loseVolume(3*hour), "the clock has been corrected")

	for _, stage := range []protocol.RestoreStage{protocol.RestoreFilling, protocol.RestoreOpening} {
		body := &protocol.Restore{Backup: sharding.Incarnation{1}, Stage: stage, After: 100 * day}
		w.apply(&protocol.Entry{V: version, Now: 4 * hour, Kind: protocol.KindRestore, Restore: body}, "")
	}
	assert.EqualValues(t, 101*day, w.s.LostAt("cart"), "the backup is ahead")
}
