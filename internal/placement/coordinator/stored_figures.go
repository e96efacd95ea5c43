package coordinator

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The leader keeps the log's figures up to date for the metrics that a hard limit counts: those that the type's policy
// limits, and those that its leading type's does. Package load says which figures are due. The figures of any other
// metric are dropped, since nobody would correct them.

const (
	// storeEvery is the time between two comparisons of a type's figures with the log's.
	storeEvery = 500 * time.Millisecond
	// costOfComparison is the estimated time for one figure.
	costOfComparison = 5 * time.Nanosecond
)

// storing is the leader's work on the stored figures of one type.
type storing struct {
	dueAt    sharding.Instant
	inFlight int // entries
}

// RestoreFigures puts figures from a backup where the log has none.
type RestoreFigures struct{ Body protocol.StoreFigures }

func (RestoreFigures) request() {}

func (q RestoreFigures) entry() *protocol.Entry {
	q.Body.Restored = true
	return &protocol.Entry{Kind: protocol.KindStoreFigures, StoreFigures: &q.Body}
}

func storeFigures(m *Machine, r *run, t *metadata.Type) {
	w := &r.storing
	if m.at < w.dueAt || w.inFlight > 0 || m.state.Version() < protocol.VersionOfStoredFigures {
		return
	}
	w.dueAt = m.at.Add(storeEvery)
	propose := func(body *protocol.StoreFigures) {
		w.inFlight++
		m.propose(&protocol.Entry{Kind: protocol.KindStoreFigures, StoreFigures: body}, func(Result) { w.inFlight-- })
		if len(body.Figures) == protocol.FiguresPerEntry {
			w.dueAt = m.at.Add(pace(int(t.NumShards())))
		}
	}
	metrics, known := limitedMetrics(m, t)
	for _, metric := range metadata.StoredMetrics(t) {
		switch {
		case slices.Contains(metrics, metric):
		case known && t.AnyOwned(): // until then they stay true, and a restore may be about to bring their policy
			propose(&protocol.StoreFigures{
				Type: t.Name(), Metric: metric, Shards: t.NumShards(), ReadAt: m.state.Index(), Drop: true,
			})
		default:
			metrics = append(metrics, metric)
		}
	}
	for _, metric := range metrics {
		m.charge(int(t.NumShards()), costOfComparison)
		if body := m.loads.Unstored(m.at, t, metric); body != nil {
			propose(body)
		}
	}
}

// limitedMetrics returns the metrics of a type that a hard limit counts, and whether those are known to be all.
func limitedMetrics(m *Machine, t *metadata.Type) (metrics []string, known bool) {
	metrics, known = m.run(t).policy().LimitedMetrics()
	leading := t.LeadingType()
	if leading == nil {
		return metrics, known
	}
	shared, sharedKnown := m.run(leading).policy().LimitedMetrics()
	metrics = append(metrics, shared...)
	slices.Sort(metrics)
	return slices.Compact(metrics), known && sharedKnown
}

// recallRestored gives the table the figures that an applied entry has brought from a backup.
func recallRestored(m *Machine, e *protocol.Entry) {
	if edit := e.EditNames; edit != nil {
		t := m.state.Type(edit.Type)
		for _, n := range edit.Measured {
			if i, r := t.FindName(n.Name); r.Code == "" {
				m.loads.RecallShard(m.at, t, i)
			}
		}
	}
	if body := e.StoreFigures; body != nil && body.Restored && m.state.Type(body.Type) != nil {
		for _, f := range body.Figures {
			m.loads.RecallShard(m.at, m.state.Type(body.Type), uint32(f.Shard))
		}
	}
}
