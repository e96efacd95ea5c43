package replication

import (
	"slices"
	"time"
)

// Progress says how far the copy that joins a shard has come.
type Progress struct {
	Place Place
	Stage Stage
	Bytes int64  // of the snapshot, sent so far
	Next  []byte // where the snapshot goes on
	// Backlog is the bytes of records that the copy lacks.
	Backlog int64
	// Rate is the bytes a second that the copy has got in this stage, and Writes those that were appended meanwhile.
	Rate, Writes float64
}

// Joins lists the joins that have their turn.
func (m *Machine) Joins() (out []Progress) {
	for _, j := range slices.Concat(m.joins.large.running, m.joins.small.running) {
		s := j.shard
		p := Progress{Place: s.place, Stage: j.stage, Bytes: j.bytes, Next: j.next, Backlog: s.bytes(j.acked, s.end())}
		written, got := s.upTo(s.end())-j.from, j.bytes
		if j.stage >= Catching {
			got = j.backlog + written - p.Backlog
		}
		if took := m.at.Sub(j.began).Seconds(); took > 0 && j.stage >= Filling {
			p.Rate, p.Writes = float64(got)/took, float64(written)/took
		}
		out = append(out, p)
	}
	return out
}

// Left estimates how long the join takes if the snapshot lacks so many bytes: first those, and then the backlog,
// which writes add to all the time. It gives false while the copy gets no more than is written.
func (p Progress) Left(snapshot int64) (time.Duration, bool) {
	if p.Rate <= p.Writes {
		return 0, false
	}
	return time.Duration(float64(snapshot+p.Backlog) / (p.Rate - p.Writes) * float64(time.Second)), true
}
