package postgres

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// A shard that was taken from its owner may still get a write that the owner had begun. If that sets the shard's first
// alarm after the new owner has looked for alarms, nothing would open the shard. So Stirring first raises the epochs
// of such shards.

// seized has the epochs of the shards that this node got from another owner. One that hands a shard off may not
// have fenced its own predecessor yet.
type seized struct {
	mu     sync.Mutex
	epochs map[journal.Place]sharding.Epoch
}

// note takes the record with which this node gains or loses a shard.
func (z *seized) note(p journal.Place, r *protocol.ShardRecord, gained bool) {
	z.mu.Lock()
	defer z.mu.Unlock()
	if z.epochs == nil {
		z.epochs = map[journal.Place]sharding.Epoch{}
	}
	delete(z.epochs, p)
	if gained && r.Epoch > 1 { // the map does not show whether a higher epoch is the shard's first
		z.epochs[p] = r.Epoch
	}
}

func (z *seized) among(t sharding.TypeName, shards []sharding.ShardID) map[sharding.ShardID]sharding.Epoch {
	z.mu.Lock()
	defer z.mu.Unlock()
	found := map[sharding.ShardID]sharding.Epoch{}
	for _, id := range shards {
		if epoch, is := z.epochs[journal.Place{Type: t, Shard: id}]; is {
			found[id] = epoch
		}
	}
	return found
}

// fence raises the epochs of the seized ones among some shards. It returns those that it has not fenced, for example
// because their rows were locked. Opening their logs does that.
func (s *Store) fence(ctx context.Context, t sharding.TypeName, shards []sharding.ShardID) []sharding.ShardID {
	left := s.seized.among(t, shards)
	for part := range slices.Chunk(slices.Sorted(maps.Keys(left)), maxOpens) {
		var types []string
		var numbers, epochs []int64
		for _, id := range part {
			types, numbers = append(types, string(t)), append(numbers, int64(id))
			epochs = append(epochs, int64(left[id]))
		}
		if s.checkLeftovers(ctx, t) != nil || s.turn(ctx) != nil {
			break
		}
		fenced, _ := s.raiseEpochs(types, numbers, epochs)
		<-s.writing
		for _, r := range fenced {
			delete(left, r.Shard)
		}
	}
	return slices.Collect(maps.Keys(left))
}

// shardRow is a row of drover_shards.
type shardRow struct {
	journal.Place
	Epoch, Position int64
}

// raiseEpochs runs openStatement. The caller has the writer's turn.
func (s *Store) raiseEpochs(types []string, shards, epochs []int64) (found []shardRow, err error) {
	ctx, cancel := context.WithTimeout(s.ctx, slowAfter) // nobody writes meanwhile
	defer cancel()
	defer s.watchForStalls()()
	ours := *s.cluster.Load()
	err = s.confirmed(ctx, func() (err error) {
		rows, _ := s.pool.Query(ctx, openStatement, s.replan, // rows has the error too
			[]byte(clusterKey), types, shards, epochs, []byte(ours.ID.String()))
		found, err = pgx.CollectRows(rows, pgx.RowToStructByPos[shardRow])
		return err
	})
	if err != nil {
		return nil, s.unread(err)
	}
	if len(found) == 0 {
		if err := checkClaim(ctx, s.pool, ours); err != nil {
			return nil, s.notOurs(err)
		}
	}
	return found, nil
}
