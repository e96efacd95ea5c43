package entity

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// slowToStop is an entity whose Stop waits until the channel is closed.
type slowToStop chan struct{}

func (slowToStop) Receive(sharding.Context, msg) (int, error) { return 1, nil }
func (e slowToStop) Stop(sharding.Context)                    { <-e }

func TestHangingStopEndsTheFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := make(slowToStop)
		defer close(hang)
		newEntity := func(sharding.Context) sharding.Entity[msg, int] { return hang }
		s := newSplitter(t, sharding.NewKind("slow", newEntity, sharding.Options[msg, int]{}), nil)
		s.want(s.ask(departing(0), "add", 1), protocol.StatusOK, "1")
		s.grantChild()
		s.tell(protocol.SplitFilling)
		<-time.After(time.Second)
		other := s.ask(departing(1), "add", 1)
		s.silent(other)
		s.await(protocol.SplitNone)
		s.want(other, protocol.StatusOK, "1")
	})
}

// damagedIndex is a store that cannot read the rows of a shard itself.
type damagedIndex struct{ *journal.Memory }

type damagedIndexLog struct{ journal.Log }

func (d damagedIndex) Open(
	ctx context.Context, p journal.Place, e sharding.Epoch, hear func(journal.Position, error),
) (journal.Log, error) {
	log, err := d.Memory.Open(ctx, p, e, hear)
	return damagedIndexLog{log}, err
}

func (l damagedIndexLog) Rows(ctx context.Context, after journal.Position, id string, from []byte, most int) (
	[]journal.Row, error,
) {
	if id == "" {
		return nil, journal.ErrDamaged
	}
	return l.Log.Rows(ctx, after, id, from, most)
}

func TestChildWithADamagedMarkerIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSplitter(t, totalKind, damagedIndex{journal.NewMemory()})
		s.want(s.ask(departing(0), "plus", 7), protocol.StatusOK, "7")
		s.freeze()
		s.finish()
		s.grantChild()
		s.want(s.ask(departing(0), "show", "{}"), protocol.StatusOK, "7")
	})
}

// busyDatabase may have no connection for a snapshot.
type busyDatabase struct {
	*database
	busy atomic.Bool
}

func (d *busyDatabase) NewSnapshot(ctx context.Context) (journal.Snapshot, error) {
	if d.busy.Load() {
		return nil, journal.ErrUnavailable
	}
	return d.database.NewSnapshot(ctx)
}

func TestChildIsNotSplitBeforeItIsFilledAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &busyDatabase{database: &database{Memory: journal.NewMemory(), logs: map[journal.Place]journal.Log{}}}
		s := newSplitter(t, totalKind, d)
		s.want(s.ask(departing(0), "plus", 7), protocol.StatusOK, "7")

		// The cluster has finished the first doubling, and the database has been rolled back to before it.
		d.busy.Store(true)
		s.SetLayout(layout.NewLayout(1, 4, "", func(sharding.ShardID) bool { return true }))
		s.grantChild()
		s.Start(3, s.childEpoch+1)
		s.Split(layout.Child{ID: 3, Count: 4}, s.childEpoch+1, protocol.SplitFilling)
		step := <-s.steps
		require.Equal(t, protocol.SplitNone, step.To)
		assert.Equal(t, journal.ErrUnavailable.Error(), step.Why)
	})
}

// A shard below its min_replicas commits nothing for as long as its standby is down.
func TestStalledSplitLetsOthersProceed(t *testing.T) {
	for _, state := range []protocol.SplitState{protocol.SplitFilling, protocol.SplitLive} {
		t.Run(state.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := &disk{Memory: journal.NewMemory()}
				s := newSplitter(t, totalKind, d)
				s.want(s.ask(departing(0), "plus", 7), protocol.StatusOK, "7")
				if state == protocol.SplitLive {
					s.freeze()
					s.tell(protocol.SplitSwitched)
					s.await(protocol.SplitLive)
				} else {
					s.grantChild()
				}
				d.set(true, nil)
				s.tell(state)
				<-time.After(time.Second)
				require.Len(t, s.cfg.Pool.scans, 1)
				<-time.After(time.Minute)
				assert.Empty(t, s.cfg.Pool.scans, "the splits of other types still wait")
			})
		})
	}
}
