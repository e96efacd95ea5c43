package policy

import (
	"slices"
	"strconv"
	"strings"

	"github.com/droverhq/drover/pluginapi"
)

// memo is what a policy remembers between calls. If it is lost, as in an election, the first half of a pair may be
// undone, and a released shard is allocated like any other.
type memo struct {
	// For missing figures.
	known, waitUntil uint64
	at               uint64 // of the last rebalance, under a hard limit; none ends the wait while they are paused
	lost             bool

	// For pairs.
	reservations          []reservation
	skipped               []skip
	failures, pausedUntil uint64   // of releases
	moved                 []uint32 // the shards of the last moves
	forgetAt              uint64   // of those
	quietCalls            uint64   // in a row, up to settledCalls
	pairsFirst            bool     // the next call keeps most of its steps for pairs
}

// A skip is a shard that the host has not moved. It is in no pair for a while, or it would block its node.
type skip struct {
	shard uint32
	until uint64
}

// The memo is text. Its first line has the number of shards, the single fields and the moved shards. A reservation
// or a skip follows on each further line. Nodes are named, because their indexes may change.

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, v := range numbers {
		b = append(strconv.AppendUint(b, v, 10), ' ')
	}
	return b
}

// cutNumbers reads the numbers at the start of a line, and returns the rest. Missing ones are 0.
func cutNumbers(line string, numbers []uint64) string {
	for i := range numbers {
		var field string
		field, line, _ = strings.Cut(line, " ")
		numbers[i], _ = strconv.ParseUint(field, 10, 64)
	}
	return line
}

func bit(is bool) uint64 {
	if is {
		return 1
	}
	return 0
}

// encode returns nil if there is nothing to remember.
func (m *memo) encode(s *pluginapi.Snapshot) []byte {
	if m.known|m.waitUntil|m.failures|m.quietCalls|bit(m.pairsFirst) == 0 &&
		len(m.reservations)+len(m.skipped)+len(m.moved) == 0 {
		return nil
	}
	b := appendNumbers(nil, uint64(len(s.Owners)), m.known, m.waitUntil, bit(m.lost), m.failures, m.pausedUntil,
		bit(m.pairsFirst), m.quietCalls, m.forgetAt, m.at)
	for _, shard := range m.moved {
		b = appendNumbers(b, uint64(shard))
	}
	for _, k := range m.skipped {
		b = appendNumbers(append(b, '\n'), uint64(k.shard), k.until)
	}
	for _, r := range m.reservations {
		b = appendNumbers(append(b, '\n'), uint64(r.shard), r.since, uint64(r.awaits), bit(r.released))
		b = append(b, s.Nodes[r.to].Name...)
	}
	return b
}

func readMemo(s *pluginapi.Snapshot) memo {
	var v [10]uint64
	header, rest, _ := strings.Cut(string(s.Memo), "\n")
	moved := cutNumbers(header, v[:])
	m := memo{known: v[1], waitUntil: v[2], lost: v[3] != 0, failures: min(v[4], mostFailures), pausedUntil: v[5]}
	m.pairsFirst, m.quietCalls, m.forgetAt = v[6] != 0, min(v[7], settledCalls), v[8]
	m.at = v[9]
	for moved != "" {
		moved = cutNumbers(moved, v[1:2])
		m.moved = append(m.moved, uint32(v[1]))
	}
	for count := v[0]; rest != "" && count == uint64(len(s.Owners)); { // a reshard changes what the numbers mean
		var line string
		line, rest, _ = strings.Cut(rest, "\n")
		name := cutNumbers(line, v[:4])
		to, shard := s.NodeIndex(name), uint32(v[0])
		isSame := func(r reservation) bool { return r.shard == shard }
		switch {
		case max(v[0], v[2]) >= count:
		case name == "" && s.Now < v[1]:
			m.skipped = append(m.skipped, skip{shard, v[1]})
		case to != pluginapi.NoTarget && !slices.ContainsFunc(m.reservations, isSame):
			m.reservations = append(m.reservations, reservation{shard, uint32(v[2]), to, v[1], v[3] != 0})
		}
	}
	return m
}
