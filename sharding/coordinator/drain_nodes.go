package coordinator

import "github.com/droverhq/drover/sharding"

// CheckDrains returns why several distinct nodes cannot drain together. The Code is empty if they can. A DrainNode is
// checked only against the drains that have committed, so a caller that submits several at once calls this first.
func (s *State) CheckDrains(nodes []sharding.NodeID) Result {
	for _, node := range nodes {
		if s.newest(node) == 0 {
			return unknownNode(node)
		}
		if r := s.mayDrain(s.newest(node)); r.Code != "" {
			return r
		}
	}
	for _, t := range s.types {
		hosts := s.hostsOf(t, 0)
		left, least := hosts, int(t.minimum.ofNewShard())
		for _, node := range nodes {
			left -= hosts - s.hostsOf(t, s.newest(node))
		}
		if least > 1 && left < min(least, hosts) {
			return refuse(CodeConflict, "draining %s would leave %s with %s, and its min_replicas is %d: add a "+
				"node first, or lower min_replicas with drover cluster set", count(len(nodes), "node"), t.name,
				count(left, "host"), least)
		}
	}
	return Result{}
}
