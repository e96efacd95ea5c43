package coordinator

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// stateLoads shows what nodes store, read and write, and the same of the type's shards as their owners have reported.
func (m *Machine) stateLoads(in *pluginapi.Snapshot, t *typeState, members []sharding.Member) {
	l, tells := &in.Load, make([]bool, len(m.state.slots))
	for k, who := range members {
		p := m.peers[who]
		if p == nil || p.load == nil || p.load.State == nil {
			continue
		}
		if t.keepsState() && l.Bytes == nil {
			l.Bytes = slices.Repeat([]uint64{pluginapi.UnknownBytes}, int(t.numShards))
			l.Read, l.Write = unknown(t.numShards), unknown(t.numShards)
		}
		slot := m.state.lookup[who]
		tells[slot] = true
		var read, write uint64
		for _, s := range p.load.State.Shards {
			read, write = read+uint64(s.Read), write+uint64(s.Write)
			if s.Type == t.name && int(s.Shard) < len(l.Bytes) && t.owner[s.Shard] == slot {
				l.Bytes[s.Shard], l.Read[s.Shard], l.Write[s.Shard] = s.Bytes, s.Read, s.Write
			}
		}
		node := &in.Nodes[k].Load
		node.Bytes = pluginapi.Known(p.load.State.Bytes)
		node.Read, node.Write = pluginapi.Known(read), pluginapi.Known(write)
	}
	for i, bytes := range l.Bytes {
		if bytes == pluginapi.UnknownBytes && tells[t.owner[i]] {
			l.Bytes[i], l.Read[i], l.Write[i] = 0, 0, 0
		}
	}
}
