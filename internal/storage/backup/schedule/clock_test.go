package schedule

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
)

func TestFirstBackupWaitsForTheClock(t *testing.T) {
	for settlesAt, want := range map[int]int{0: 0, 3: 3, 1000: maxClockPolls} {
		to, err := location.New(t.TempDir(), "")
		require.NoError(t, err)
		polls, taken := 0, false
		s := &Schedule{
			To: to, Every: time.Hour, Now: time.Now, Raft: emptyLog{}, Logger: slog.New(slog.DiscardHandler),
			ClockSettled: func() bool { return polls >= settlesAt },
			Take: func(context.Context, io.Writer, backup.Scope) error {
				taken = true
				return errors.New("no data")
			},
		}
		for ; !taken && polls < 100; polls++ {
			s.takeIfDue(t.Context(), status{Cluster: cluster})
		}
		assert.Equal(t, want, polls-1, "the clock settles at poll %d", settlesAt)
	}
}
