package fleet

import (
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A shard that has just started reports less than it will need, and a hard limit would let others in beside it. So if
// a metric's figures are stored, a shard's last figure stands until a sample reaches it, or else for holdFor from the
// first sample. Then the average goes on from that figure. A new leader does not know which shards have just started,
// and treats all like this.

// warmth is how far the warm-up of a level has come, under the present grant and leader.
type warmth uint8

const (
	unsampled warmth = iota
	warming          // level.value is the last figure, and level.at the end of its hold
	warm
)

// followWarmUp precedes each sample of a shard.
func (f *Fleet) followWarmUp(now sharding.Instant, metric string, shard uint32, sample float64) {
	l := &f.shards.metrics[metric][shard]
	if l.warmth == unsampled {
		l.warmth = warm
		last := f.loads.Figure(f.t, metric, shard)
		if last != protocol.NoFigure && metadata.StoredFigures(f.t, metric) != nil {
			l.warmth, l.value, l.at = warming, last.Float(), now.Add(holdFor)
		}
	}
	switch {
	case l.warmth != warming:
	case protocol.FigureOf(sample) >= protocol.FigureOf(l.value):
		l.warmth, l.at = warm, min(l.at, now.Add(-loadEvery))
	case now >= l.at:
		l.warmth, l.window = warm, longestWindow
	}
}
