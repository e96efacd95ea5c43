package replication

import (
	"slices"
	"time"
)

// Progress describes how far a joiner has come.
type Progress struct {
	Place Place
	Stage Stage
	Bytes int64  // the size of the pieces sent so far
	Next  []byte // where the snapshot continues
	// Backlog is the size of the records that the joiner lacks.
	Backlog int64
	// Rate is the bytes per second that the joiner has received in this stage, and Writes is the bytes per second that
	// were appended meanwhile.
	Rate, Writes float64
}

// Joins returns the progress of the running joins.
func (m *Machine) Joins() (out []Progress) {
	for _, j := range slices.Concat(m.joins.large.running, m.joins.small.running) {
		s := j.shard
		p := Progress{Place: s.place, Stage: j.stage, Bytes: j.bytes, Next: j.next, Backlog: s.bytes(j.acked, s.end())}
		written, got := s.offset(s.end())-j.stageOffset, j.bytes
		if j.stage >= Catching {
			got = j.backlog + written - p.Backlog
		}
		if took := m.now.Sub(j.stageBegan).Seconds(); took > 0 && j.stage >= Filling {
			p.Rate, p.Writes = float64(got)/took, float64(written)/took
		}
		out = append(out, p)
	}
	return out
}

// Left estimates the remaining time of a join whose snapshot has that many bytes left. The backlog follows the
// snapshot, and grows with each write. Left returns false if the joiner receives no more than is written.
func (p Progress) Left(snapshot int64) (time.Duration, bool) {
	if p.Rate <= p.Writes {
		return 0, false
	}
	return time.Duration(float64(snapshot+p.Backlog) / (p.Rate - p.Writes) * float64(time.Second)), true
}
