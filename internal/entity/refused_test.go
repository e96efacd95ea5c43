package entity

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
)

// underWay has a change of entity a, which has the value 1, wait for the disk.
func underWay(t *testing.T) (*shop, *disk, chan protocol.Reply) {
	d := &disk{Memory: journal.NewMemory()}
	s := newShop(t, d)
	s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "1")
	d.set(true, nil)
	first := s.ask("a", "plus", 2, 0)
	require.Eventually(t, func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.log.end == 2
	}, patience, time.Millisecond)
	return s, d, first
}

// A store stops taking changes while one of an entity is under way, as when a database ends. The next one is refused,
// and undone. The first one is not: whoever comes then finds it, once it is durable.
func TestRefusedWhileAnotherIsUnderWay(t *testing.T) {
	s, d, first := underWay(t)
	d.set(true, fmt.Errorf("%w: the database does not answer", journal.ErrUnavailable))
	s.want(s.ask("a", "plus", 3, 0), protocol.StatusUnavailable, "does not answer")
	read := s.ask("a", "show", "{}", 0)
	d.set(true, nil)
	next := s.ask("a", "plus", 4, 0)
	select {
	case r := <-read:
		t.Fatalf("the answer %q does not know of the change that is under way", r.Payload)
	case <-time.After(20 * time.Millisecond): // a chance to be wrong
	}
	d.set(false, nil)
	d.sync(t)
	s.want(first, protocol.StatusOK, "3")
	s.want(read, protocol.StatusOK, "3")
	s.want(next, protocol.StatusOK, "7")
}

// A shard is taken away between a change and its answer. The answer does not leave: nobody knows whether the change has
// become durable.
func TestAnswerBehindAClosedLog(t *testing.T) {
	s, _, first := underWay(t)
	storage := s.shards.get(0).storage
	s.shards.get(0).closeLog()
	s.want(first, protocol.StatusUnknown, "may be lost")
	for at, want := range map[journal.Position]error{1: nil, 2: journal.ErrLost} {
		heard := make(chan error, 1)
		storage.AfterCommit(at, func(lost error) { heard <- lost })
		assert.Equal(t, want, <-heard, "record %d", at)
	}
}
