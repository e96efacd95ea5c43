package durablehost

import (
	"context"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// logReadAttempts bounds the retries of a read that a trim or a deletion has overtaken.
const logReadAttempts = 3

// ReadLog answers a keeper.LogQuery from the store, without the entity's Host. It returns once all that the page shows
// is committed. serves reports whether an entity still belongs to the shard.
func (s *Shard) ReadLog(ctx context.Context, id string, query []byte, serves func(string) bool) ([]byte, error) {
	var page []byte
	var readErr error
	err := s.Log.With(ctx, func(h *shardlog.Handle) (err error) {
		if err := s.Log.CheckServing(ctx, h.Journal()); err != nil {
			return err
		}
		var seen journal.Position
		for range logReadAttempts {
			host := &storedHost{ctx: ctx, shard: s, log: h.Journal(), id: id, after: s.Log.Latest()}
			page, readErr = s.Type.NewKeeper().(keeper.LogReader).ReadLog(host, s.Type.Wall(), query)
			seen, err = s.Log.LatestVisible(ctx)
			if err != nil {
				return err
			}
			_, refused := errors.AsType[*sharding.EntityError](readErr)
			if readErr == nil || refused || seen == host.after {
				break
			}
		}
		return s.Log.Wait(ctx, seen)
	})
	if err != nil {
		return nil, NotStarted(err)
	}
	if s.Status.Ended() || !serves(id) { // its rows may have been dropped meanwhile
		return nil, NotStarted(shardlog.ErrNotHere)
	}
	return page, readErr
}

// storedHost is the keeper.Host of one read from the store.
type storedHost struct {
	keeper.Defaults
	ctx   context.Context
	shard *Shard
	log   journal.Log
	id    string
	after journal.Position // the shard's latest record when the read began
}

func (h *storedHost) Rows(from []byte, limit int) ([]sharding.Row, error) {
	return entityRows(h.log.Rows(h.ctx, h.after, h.id, from, limit))
}

func (h *storedHost) Row(key []byte) ([]byte, error) { return keeper.Lookup(h.Rows, key) }

func (*storedHost) Supports(keeper.Feature) bool { return true } // logs need a later version than batches

func (h *storedHost) Panicked(value any, stack []byte) {
	t := h.shard.Type
	t.Panicked()
	t.Logger.Error("an entity panicked", "type", t.Name, "shard", h.shard.ID, "entity", h.id,
		"panic", fmt.Sprint(value), "stack", string(stack))
}
