package workload

import (
	"slices"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/pluginapi"
)

// The calls of a named type are about its classes in turn, and a record does not say which. But no shard is movable in
// two classes. Such a type has no state, so its waiting shards are numbers without a name in that class.

// largestClass returns the inputs about the class with the most names. For other types, that is all.
func largestClass(inputs [][]byte) (kept [][]byte) {
	var last []uint32 // the movable shards of the last of those
	for _, input := range inputs {
		s, err := decode(input)
		if err != nil || s.Load.Bytes != nil {
			return inputs
		}
		var own []uint32
		p, shared := s.Placement(), 0
		for shard := range uint32(len(s.Owners)) {
			if p.Movable(shard) {
				own = append(own, shard)
				if _, is := slices.BinarySearch(last, shard); is {
					shared++
				}
			}
		}
		switch isSame := 2*shared >= min(len(own), len(last)); {
		case len(own) == 0:
			kept = append(kept, input)
		case isSame:
			kept, last = append(kept, input), own
		case len(own) > len(last):
			kept, last = [][]byte{input}, own
		}
	}
	return kept
}

func vacant(s *pluginapi.Snapshot) []uint32 {
	if s.Load.Bytes != nil {
		return nil
	}
	return slices.Sorted(slices.Values(s.Waiting))
}

// nameEvents returns the names that have gone and come between two snapshots.
func nameEvents(before, after *pluginapi.Snapshot) (events []lab.Event) {
	add := func(kind lab.EventKind, shards, except []uint32) {
		shards = slices.DeleteFunc(shards, func(shard uint32) bool {
			_, is := slices.BinarySearch(except, shard)
			return is
		})
		if len(shards) > 0 {
			events = append(events, lab.Event{Kind: kind, Shards: shards})
		}
	}
	add(lab.Remove, vacant(after), vacant(before))
	add(lab.Add, vacant(before), vacant(after))
	return events
}
