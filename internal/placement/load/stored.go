package load

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The log has a coarse copy of each column under a hard limit. A new leader fills its table from that copy, so all
// who read the table see it. From then on the table is the truth, and the leader writes where the copy differs:
//
//   - At once, if one side has no figure, if the shard has no owner to report it again, or if it has risen steeply.
//   - In a review, if it has drifted by a few percent, or has settled at another value.
//
// The exact figure is written, since a rounded one could keep a shard that just fits waiting for ever. Only reviews
// lower the figure of an owned shard, so noise causes few steep rises.

const (
	// reviewEvery is the time between two reviews of a column. Each causes one entry at most.
	reviewEvery = 15 * time.Second
	// A figure has drifted, or risen steeply, if it differs by more than the stored one divided by these.
	driftDivisor = 32
	riseDivisor  = 4
)

// review is the state of a column's reviews.
type review struct {
	dueAt    sharding.Instant
	next     uint32            // the shard at which the next one begins, so that all get their turn
	previous []protocol.Figure // the values at the last one
}

// Recall takes the stored figures of a type at the start of a term.
func (lt *Table) Recall(now sharding.Instant, t *metadata.Type) {
	for _, metric := range metadata.StoredMetrics(t) {
		if _, c := lt.columnOf(&protocol.Metric{Type: t.Name(), Name: metric}, now); c != nil {
			copy(c.values, metadata.StoredFigures(t, metric))
		}
	}
}

// RecallShard takes the stored figures that a restore has brought for a shard, where the table has none.
func (lt *Table) RecallShard(now sharding.Instant, t *metadata.Type, shard uint32) {
	for _, metric := range metadata.StoredMetrics(t) {
		_, c := lt.columnOf(&protocol.Metric{Type: t.Name(), Name: metric}, now)
		if c != nil && shard < t.NumShards() && c.values[shard] == protocol.NoFigure {
			c.values[shard] = metadata.StoredFigures(t, metric).Of(shard)
		}
	}
}

func (c *column) isStored(t *metadata.Type) bool { return metadata.StoredFigures(t, c.name) != nil }

// Unstored returns the entry that is due for a metric whose figures are to be stored, or nil. The caller must propose
// it, and wait for the outcome before it asks again.
func (lt *Table) Unstored(now sharding.Instant, t *metadata.Type, metric string) *protocol.StoreFigures {
	e := &protocol.StoreFigures{Type: t.Name(), Metric: metric, Shards: t.NumShards(), ReadAt: lt.state.Index()}
	stored, columns := metadata.StoredFigures(t, metric), lt.columnsOf(t)
	k := slices.IndexFunc(columns, func(c *column) bool { return c.name == metric })
	switch {
	case k < 0 && stored != nil: // no node measures it any more
		e.Drop = true
		return e
	case k < 0 || !metadata.MayStoreMetric(t, metric):
		return nil
	}
	c := columns[k]
	e.Figures = c.urgent(t, stored)
	if len(e.Figures) < protocol.FiguresPerEntry && now >= c.review.dueAt {
		c.review.dueAt = now.Add(reviewEvery)
		e.Figures = c.appendDrifted(e.Figures, t, stored)
	}
	if len(e.Figures) == 0 {
		return nil
	}
	return e
}

func (c *column) urgent(t *metadata.Type, stored metadata.Figures) (figures []protocol.ShardFigure) {
	for k, value := range c.values {
		i := uint32(k)
		if value == stored.Of(i) || !metadata.MayStoreFigure(t, i) || !isUrgent(t, i, value, stored.Of(i)) {
			continue
		}
		figures = append(figures, protocol.ShardFigure{Shard: sharding.ShardID(i), Figure: value})
		if len(figures) == protocol.FiguresPerEntry {
			break
		}
	}
	return figures
}

// isUrgent needs two figures that differ.
func isUrgent(t *metadata.Type, shard uint32, value, stored protocol.Figure) bool {
	if value == protocol.NoFigure || stored == protocol.NoFigure || t.Owner(shard) == 0 {
		return true
	}
	return value > stored && value-stored > stored/riseDivisor
}

func (c *column) appendDrifted(
	figures []protocol.ShardFigure, t *metadata.Type, stored metadata.Figures,
) []protocol.ShardFigure {
	r, shards := &c.review, uint32(len(c.values))
	for left := shards; left > 0 && len(figures) < protocol.FiguresPerEntry; left-- {
		i := r.next
		r.next = (i + 1) % shards
		value, old := c.values[i], stored.Of(i)
		if value == old || !metadata.MayStoreFigure(t, i) || isUrgent(t, i, value, old) {
			continue
		}
		hasDrifted := max(value, old)-min(value, old) > old/driftDivisor
		hasSettled := value == metadata.Figures(r.previous).Of(i)
		if hasDrifted || hasSettled {
			figures = append(figures, protocol.ShardFigure{Shard: sharding.ShardID(i), Figure: value})
		}
	}
	r.previous = append(r.previous[:0], c.values...)
	return figures
}
