package projection

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// refusingSource refuses the IDs that begin with "bad" until it is repaired.
type refusingSource struct {
	jsonSource
	repaired atomic.Bool
	received sync.Map // by ID and key
}

func (s *refusingSource) RunEffect(_ context.Context, _ *slog.Logger, _ string, message []byte, _ string) error {
	if !s.repaired.Load() && bytes.Contains(message, []byte(`"bad`)) {
		return errors.New("no room")
	}
	var changes []struct{ ID, Key string }
	err := json.Unmarshal(message, &changes)
	for _, c := range changes {
		s.received.Store(c, nil)
	}
	return err
}

func (s *refusingSource) count() (n int) {
	for range s.received.Range {
		n++
	}
	return n
}

// The bad changes exceed the sender's memory.
func TestRefusedChangesLeaveRoomForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, source := newManualShard(t), &refusingSource{}
		m.typ.source, m.typ.cfg.Logger = source, slog.New(slog.DiscardHandler)
		m.typ.cfg.Held = func() bool { return false }
		pass := func(d time.Duration) {
			for range d / tick {
				m.finishWork()
				bubble.Sleep(tick)
			}
		}
		write := func(id string, entries int) {
			var c keeper.Changes
			for i := range entries {
				c.Entries = append(c.Entries, keeper.EntryChange{Collection: "cards", Key: strconv.Itoa(i)})
			}
			turn := m.Begin(id)
			defer turn.End()
			turn.Changed(c)
			require.NoError(t, turn.Append(m.handle.Journal(), nil, func(rows []journal.Row) error {
				_, err := m.log.Append(m.handle.Journal(), rows)
				return err
			}))
		}
		m.defineOnly(1, "feeds.copy", "receive")
		pass(time.Second)
		source.received.Clear()
		f := m.current().backlogs[0].sender
		f.mu.Lock()
		f.maxBytes = 1 << 20
		f.mu.Unlock()
		for i := range 7 {
			write(fmt.Sprint("bad", i), 1000)
		}
		pass(5 * time.Second)
		write("good", 1)
		pass(3 * time.Second)
		require.Equal(t, 1, source.count())
		source.repaired.Store(true)
		pass(3 * roundInterval)
		assert.Equal(t, 7001, source.count())
		assert.Empty(t, m.rowsOf(1))
	})
}
