package metadata

import (
	"encoding/base64"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// snapshotOfVersion6 was written by commit d43afde. Node a hosts the embedded type "cart" and owns its shard 0, and
// hosts the PostgreSQL type "user".
const snapshotOfVersion6 = `
sgAGAQMCAQMABKIAAQEDBfUGUAEAAAAAAAAAAAAAAAAAAAAHYAgACaEAGQPoCgAL9AyCoKUAogBhYQFQAQAAAAAAAAAAAAAAAAAAAAECAgIDowBg
CAYKUGEAAAAAAAAAAAAAAAAAAAAEgqQAZGNhcnQBBAL1B2hlbWJlZGRlZKUAZHVzZXIBAgL1B2hwb3N0Z3JlcwpQCQAAAAAAAAAAAAAAAAAAAA2A
DgAPgBCCtgBkY2FydAEEAgIDAwZEAQAAAAdQAQAAAAAAAAAAAAAAAAAAAAhQAAAAAAAAAAAAAAAAAAAAAAlQAAAAAAAAAAAAAAAAAAAAAApYIAEA
AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAC1ggAwAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAMWCADAAAAAAAAAAAAAAAAAAAA
AAAAAAAAAAAAAAAAAAAAAA1YIAMAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAADoAPgBCAEYASgaIAAwGhBGhvcGVyYXRvchOnAAABoAL0
A4AEoAVgBgAUpAAAAQACAANgFVggAQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAWaGVtYmVkZGVkF1ABAAAAAAAAAAAAAAAAAAAAtgBk
dXNlcgECAgIDAAZCAAAHSAAAAAAAAAAACEgAAAAAAAAAAAlIAAAAAAAAAAAKUAAAAAAAAAAAAAAAAAAAAAALUAAAAAAAAAAAAAAAAAAAAAAMUAAA
AAAAAAAAAAAAAAAAAAANUAAAAAAAAAAAAAAAAAAAAAAOgA+AEIARgBKAE6cAAAGgAvQDgASgBWAGABSkAAABAAIAA2AVUAAAAAAAAAAAAAAAAAAA
AAAWaHBvc3RncmVzGBtQCQAAAAAAAAAAAAAAAAAAABKBogBQYQAAAAAAAAAAAAAAAAAAAAFhYQ==`

func TestReleasedSnapshot(t *testing.T) {
	old, err := base64.StdEncoding.DecodeString(snapshotOfVersion6)
	require.NoError(t, err)
	w := &dropping{stored: &stored{t: t, s: NewState(Mutations{}), index: 3}, lives: 1}
	require.NoError(t, w.s.Restore(old))
	again, err := w.s.Snapshot()
	require.NoError(t, err)
	assert.Equal(t, old, again, "the old release can read it until the next version is active")

	activate := &protocol.Entry{
		Kind: protocol.KindActivateVersion, ActivateVersion: &protocol.ActivateVersion{Version: 7},
	}
	w.apply(activate, CodeConflict)
	w.restart("a", cartRegion(4, "embedded"))
	w.apply(activate, "")
	w.drop(CodeConflict)
	w.restart("a")
	w.drop("")
	w.reload()
	assert.NotZero(t, w.s.Dropped("cart").Index)
	assert.Equal(t, "postgres", w.s.Persistence("user"))
}
