package scheduler

import (
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// Severity says how badly a node serves a type. It is a set of bits, of which higher ones are worse.
type Severity uint8

// The bits of a Severity.
const (
	Slow       Severity = 1 << iota // requests take much longer
	Unwritable                      // its store takes no new data; it hands shards over by itself (C9)
	Relays                          // only in the choice of a successor: it cannot serve, but can copy a shard away
	CutOff                          // some nodes cannot reach it
	Failing                         // every request fails

	Healthy Severity = 0
)

// Sheds reports whether shards are evacuated from such a node.
func (s Severity) Sheds() bool { return s&^Unwritable != 0 }

// SeverityOf ignores slowness and unresponsiveness for a type in memory, since a move discards its state.
func SeverityOf(name sharding.TypeName, survivesMove, embedded bool, conditions protocol.Conditions) (worst Severity) {
	for _, c := range conditions {
		switch {
		case c.Type != "" && c.Type == name, c.Fault == protocol.FaultUnresponsive && survivesMove:
			worst |= Failing
		case c.Fault == protocol.FaultPartition:
			worst |= CutOff
		case c.Fault == protocol.FaultDisk && embedded:
			worst |= Unwritable
		case c.Fault == protocol.FaultSlowDisk && embedded, c.Fault == protocol.FaultPacketLoss && survivesMove,
			c.Fault == protocol.FaultClock && survivesMove: // it serves correctly, on the time of its peers
			worst |= Slow
		}
	}
	return worst
}

func (s *Scheduler) severityOf(conditions protocol.Conditions) Severity {
	return SeverityOf(s.view.Name(), s.view.SurvivesMove(), s.view.HasReplicas(), conditions)
}
