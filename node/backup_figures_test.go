package node

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// The figure of a name follows it to another number. That of a numbered shard needs the same number of shards.
func TestBackUpAndRestoreFigures(t *testing.T) {
	const figure = protocol.Figure(3_500_250_000)
	start := func(t *testing.T, named bool, shards int) *member {
		f := newFleetWithBuiltins(t)
		c := f.withPoller("a")
		c.Types[1].Worker.Named, c.Types[1].Shards = named, shards
		a := f.start(c)
		bubble.Sleep(10 * time.Second)
		return a
	}
	for name, c := range map[string]struct {
		named  bool
		shards int
		at     uint32
		want   protocol.Figure
	}{
		"named":        {true, 8, 0, figure},
		"numbered":     {false, 4, 1, figure},
		"other layout": {false, 8, 1, protocol.NoFigure},
	} {
		t.Run(name, func(t *testing.T) {
			var file bytes.Buffer
			bubble.Test(t, func(t *testing.T) {
				a := start(t, c.named, 4)
				if c.named {
					a.editPollers(t, protocol.EditNames{Put: []protocol.NamedShard{{Name: "gone"}, {Name: "kept"}}})
					a.editPollers(t, protocol.EditNames{Delete: []string{"gone"}})
				}
				body := protocol.StoreFigures{
					Type: "poller", Metric: "cost", Figures: []protocol.ShardFigure{{Shard: 1, Figure: figure}},
				}
				a.raft.ViewState(func(s *metadata.State) {
					body.Shards, body.ReadAt = s.Type("poller").NumShards(), s.Index()
				})
				require.NoError(t, a.raft.Commit(t.Context(), coordinator.RestoreFigures{Body: body}))
				require.NoError(t, a.backups.Scheduled(t.Context(), &file, backup.Scope{}))
			})
			bubble.Test(t, func(t *testing.T) {
				a := start(t, c.named, c.shards)
				require.NoError(t, a.backups.Restore(t.Context(), &file))
				bubble.Sleep(5 * time.Minute)
				a.raft.ViewState(func(s *metadata.State) {
					assert.Equal(t, c.want, metadata.StoredFigures(s.Type("poller"), "cost").Of(c.at))
				})
			})
		})
	}
}
