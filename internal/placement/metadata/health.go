package metadata

import (
	"fmt"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Severity says how badly a node serves a type. It is a set of bits, of which higher ones are worse.
type Severity uint8

// The bits of a Severity.
const (
	Slow       Severity = 1 << iota // requests take much longer, or its clock is faulty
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

func severityFor(t *Type, conditions protocol.Conditions) Severity {
	return SeverityOf(t.name, t.SurvivesMove(), t.persistence == protocol.PersistEmbedded, conditions)
}

// ConditionsAt returns the faults of the member in a slot.
func (s *State) ConditionsAt(n uint32) protocol.Conditions {
	if reg := s.slots[n].reg; reg != nil {
		return reg.Conditions
	}
	return nil
}

func (t *Type) severityAt(n uint32) Severity { return severityFor(t, t.cluster.ConditionsAt(n)) }

func (s *State) applySetHealth(h *protocol.SetHealth) Result {
	n, reg := s.Registered(h.Member)
	if reg == nil {
		return refuse(CodeUnknownNode, "%s is not registered", h.Member)
	}
	c := *reg
	c.Conditions, c.changed = append(protocol.Conditions(nil), h.Conditions...), s.index
	s.setRegistration(n, &c)
	for _, t := range s.types {
		// Slowness aborts no move, because the copy itself may be its cause.
		now := severityFor(t, c.Conditions)
		if now < CutOff || now <= severityFor(t, reg.Conditions) {
			continue
		}
		for _, i := range union(t.currentIndex().bySlot[n]) { // a standby takes over sooner than a copy can finish
			c := t.copies[i]
			affected := c != nil && (t.target[i] == n || t.owner[i] == n && len(c.Set) > 1)
			if t.IsCopying(i) && affected {
				t.abortMove(i, fmt.Sprintf("node %s is unhealthy", h.Member.Node))
				t.touch(i)
			}
		}
	}
	s.mapChanged()
	return Result{Members: true}
}
