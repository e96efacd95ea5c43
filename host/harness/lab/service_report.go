package lab

import (
	"math"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/simulator/queueing"
)

// writtenPerMessage is the bytes of state that a message writes.
const writtenPerMessage = 256

// replaceTraffic replaces the traffic of the workload with that of the callers, which is unknown before their first
// round.
func (t *servedType) replaceTraffic() {
	m := t.world.meter
	l := &m.reported
	l.Rate, l.RateFast = queueing.Column(t.Counts, 1), queueing.Column(t.Rate.Fast, 1000)
	l.RateSlow, l.Work = queueing.Column(t.Rate.Slow, 1000), queueing.Column(t.Work.Slow, 1e6)
	if l.Write != nil {
		l.Write = queueing.Column(t.Counts, writtenPerMessage)
	}
	m.actual.Rate, m.actual.RateFast = l.Rate, nil
}

// saturation returns what a node reports of each type.
func (s *service) saturation(name string) (types []protocol.TypeLoad) {
	whole := func(x float64) uint32 { return uint32(min(math.Round(x), math.MaxUint32-1)) }
	for i := 0; s.nodes[name] != nil && i < len(s.types); i++ {
		if x, known := s.nodes[name].Saturation(i); known {
			types = append(types, protocol.TypeLoad{
				Type: typeName(i), Busy: whole(1e6 * x.Busy), Handled: whole(1000 * x.Handled),
				Failures: whole(1000 * x.Failures), Service: whole(1e6 * x.Service), Delay: whole(1e6 * x.Delay),
			})
		}
	}
	return types
}
