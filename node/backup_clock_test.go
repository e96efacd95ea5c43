//go:build unix

package node

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// repurge compares the time of a backup with those that other nodes have given to later purges.
func TestBackupThroughANodeWithAWrongClock(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newClocks(t)
		a := c.open("a", 0)
		c.set(c.open("b", 0), "first")
		bubble.Sleep(5 * time.Second)
		for _, step := range []time.Duration{time.Hour, -time.Hour} {
			c.step(a, step)
			began := time.Now()
			require.NoError(t, a.api(t).Backup(t.Context(), func(from client.BackupStream) error {
				r, err := backup.NewReader(from)
				require.NoError(t, err)
				assert.WithinRange(t, time.UnixMilli(r.Began), began.Add(-time.Second), time.Now(), step)
				_, err = io.Copy(io.Discard, from)
				return err
			}))
		}
	})
}

func TestRestoresOfABackupFromTheFuture(t *testing.T) {
	for _, lead := range []time.Duration{time.Hour, month} {
		var file []byte
		var seen uint64
		bubble.Run(t, fmt.Sprint(lead, " ahead"), func(t *testing.T) {
			bubble.Sleep(lead)
			b := newDocuments(t)
			b.open("a")
			file = b.backUp()
		})
		for i := range 2 {
			bubble.Run(t, fmt.Sprint(lead, " restore ", i), func(t *testing.T) {
				bubble.Sleep(time.Duration(i) * time.Minute)
				b := newDocuments(t)
				require.NoError(t, b.open("a").api().Restore(t.Context(), bytes.NewReader(file)))
				const laterWrites = 1_000_000
				seen = b.putAbove("lock", seen) + laterWrites
			})
		}
	}
}
