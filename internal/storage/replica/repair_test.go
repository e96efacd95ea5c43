package replica

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
)

// The cluster version alone allows the repair of a table that blocks compactions. No shard has a standby here, so no
// record of the shard map shows that version.
func TestDamageIsRepairedWithoutStandbys(t *testing.T) {
	fs, random := vfs.NewMem(), rand.NewChaCha8([32]byte{})
	overwrite := func(a *node, entities int) {
		log, err := a.Open(t.Context(), here, 1, ignore)
		require.NoError(t, err)
		var rows []journal.Row
		for i := range entities {
			rows = append(rows, journal.Row{Entity: fmt.Sprint(i), Key: []byte{1}, Value: make([]byte, 1000)})
			random.Read(rows[i].Value)
		}
		at, err := log.Append(rows)
		require.NoError(t, err)
		require.Eventually(t, func() bool { return log.Durable() >= at }, timeout, poll)
		require.NoError(t, a.Close())
	}
	overwrite(open(t, "a", fs), 100)
	names, err := fs.List("store")
	require.NoError(t, err)
	table := names[slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, ".sst") })]
	f, err := fs.OpenReadWrite("store/"+table, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("damage"), 50_000)
	require.NoError(t, errors.Join(err, f.Close()))
	for range 4 { // each adds a table above the damaged one, until Pebble must compact them
		overwrite(open(t, "a", fs), 1)
	}

	a := open(t, "a", fs)
	defer a.Close()
	a.Upgrade()
	require.Eventually(t, func() bool { return !a.Health().Scrub.Finished.IsZero() }, timeout/4, poll,
		"a scrub follows the repair")
	_, err = fs.Stat("store/" + table + ".damaged")
	require.NoError(t, err)
}
