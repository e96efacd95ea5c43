package decision

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// ClassView returns the input with which a strategy places one class of a named type, and so needs no code for rules.
// The candidates of in are the workers that the class permits, and own reports whether a shard is in the class.
//
// Any other shard on a candidate is pinned there, so that its load counts. The rest have no owner and no load, and are
// waiting. To pin those too would make a strategy aim at the mean of workers that it cannot use.
func ClassView(in *pluginapi.Snapshot, own func(shard uint32) bool) *pluginapi.Snapshot {
	view, offered := *in, bits(nil).empty(len(in.Nodes))
	for _, n := range in.Candidates {
		offered.set(uint32(n))
	}
	view.Owners, view.Busy, view.Pinned, view.Waiting = slices.Clone(in.Owners), nil, nil, nil
	busy, pins := in.Busy, in.Pinned
	for k, owner := range in.Owners {
		i := uint32(k)
		isOwn := own(i)
		shown := isOwn || offered.has(owner)
		if len(pins) > 0 && pins[0].Shard == i {
			if isOwn {
				view.Pinned = append(view.Pinned, pins[0])
			}
			pins = pins[1:]
		}
		isBusy := len(busy) > 0 && busy[0].Shard == i
		if isBusy {
			shown = shown || offered.has(uint32(busy[0].Target))
			if shown {
				view.Busy = append(view.Busy, busy[0])
			}
			busy = busy[1:]
		}
		if !shown {
			view.Owners[i], view.Waiting = pluginapi.NoOwner, append(view.Waiting, i)
		} else if !isOwn && !isBusy {
			view.Pinned = append(view.Pinned, pluginapi.Pin{Shard: i, Node: int(owner)})
		}
	}
	hideLoads(&view.Load, view.Waiting)
	return &view
}

// hideLoads replaces the columns of l with copies in which some shards have no load.
func hideLoads(l *pluginapi.ShardLoads, shards []uint32) {
	columns := []*[]uint32{&l.Entities, &l.Rate, &l.RateFast, &l.RateSlow, &l.Work, &l.Read, &l.Write}
	l.Metrics = slices.Clone(l.Metrics)
	for k := range l.Metrics {
		columns = append(columns, &l.Metrics[k].Values, &l.Metrics[k].Scaled)
	}
	for _, column := range columns {
		*column = replaced(*column, shards, 0)
	}
	l.Bytes, l.Age = replaced(l.Bytes, shards, 0), replaced(l.Age, shards, pluginapi.UnknownLoad)
}

func replaced[T any](column []T, shards []uint32, value T) []T {
	if len(column) == 0 || len(shards) == 0 {
		return column
	}
	column = slices.Clone(column)
	for _, i := range shards {
		column[i] = value
	}
	return column
}
