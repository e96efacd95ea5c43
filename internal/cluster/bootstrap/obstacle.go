package bootstrap

import (
	"slices"

	"github.com/droverhq/drover/sharding"
)

// ObstacleKind is a reason why there is no founding yet.
type ObstacleKind uint8

// The reasons; the first that holds counts.
const (
	None      ObstacleKind = iota
	Elsewhere              // Nodes belong to a cluster, and are away
	Alone                  // Nodes are about to found a cluster, with nobody or with whom they see
	Differs                // Nodes expect another number
	Older                  // Nodes found clusters without promises
	Silent                 // Nodes are up and have not promised
	Few                    // Nodes and this server are not enough
	Away                   // Nodes are away, and so many that they can have founded a cluster without this server
)

// Obstacle is what a founding waits for.
type Obstacle struct {
	Kind  ObstacleKind
	Nodes []sharding.NodeID // sorted
}

// Obstacle says what this server waits for.
func (m *Machine) Obstacle() Obstacle {
	if !m.cluster.IsZero() {
		return Obstacle{}
	}
	if o := m.own(); o.Kind != None || m.try == nil {
		return o
	}
	return m.obstacle(m.known(), m.try.promises)
}

// own judges by what this server sees alone, as if all that are up had promised: whether a try may succeed.
func (m *Machine) own() Obstacle {
	promises := []Message{{From: m.cfg.Self}}
	for _, o := range m.seen {
		if o.Up && o.Cluster.IsZero() && (o.Expect == m.cfg.Expect || o.Expect > 0 && m.alone()) {
			promises = append(promises, Message{From: Voter{Server: o.Server, Name: o.Name}})
		}
	}
	return m.obstacle(m.seen, promises)
}

func (m *Machine) obstacle(known []Seen, promises []Message) Obstacle {
	nodes := map[ObstacleKind][]sharding.NodeID{}
	for _, p := range promises {
		if p.From.Server != m.cfg.Self.Server {
			nodes[Few] = append(nodes[Few], p.From.Name)
		}
	}
	away := m.cfg.Expect // so many can have founded a cluster
	for _, o := range known {
		kind := Away
		switch {
		case slices.ContainsFunc(promises, func(p Message) bool { return p.From.Server == o.Server }):
			continue
		case !o.Cluster.IsZero():
			kind = Elsewhere
			if slices.ContainsFunc(promises, func(p Message) bool { return p.Founding.Cluster == o.Cluster }) {
				kind = Away // it knows already what this founding comes to
			}
		case o.Up && o.Expect == 0:
			kind = Older
		case o.Up && (o.Expect == m.cfg.Expect || m.alone()):
			kind = Silent
		case o.Up && o.Expect == 1:
			kind = Alone
		case o.Up:
			kind = Differs
		case m.alone():
			away = max(away, o.Expect)
		}
		nodes[kind] = append(nodes[kind], o.Name)
	}
	for kind := Elsewhere; kind <= Away; kind++ {
		found := nodes[kind]
		holds := len(found) > 0
		switch kind {
		case Few:
			holds = len(promises) < m.cfg.Expect
		case Away:
			holds = len(found) >= away
		}
		if holds {
			slices.Sort(found)
			return Obstacle{kind, found}
		}
	}
	return Obstacle{}
}
