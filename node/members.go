package node

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/droverhq/drover/internal/api/admin"
	"github.com/droverhq/drover/sharding"
)

// Member is a node of the cluster as this one knows it. What is known is a hint. Nodes tell each other by gossip who
// is there, so each may know something else for a while, and a node that is only slow can be called failed. Nothing of
// it decides who owns a shard: Shards and ShardMapChanged tell that.
type Member struct {
	sharding.Member        // its name, and its incarnation, which is new after each start
	Address         string // where the other nodes reach it, host:port
	// Status is joining, up, draining, failed or left, as over HTTP. A node that has failed or left stays in the list
	// for up to a day.
	Status string
	Zone   string
	Roles  []string
	Tags   map[string]string // the [tags] of its node.toml
	// DrainingTypes are the types that it drains one by one, sorted: see Node.DrainType. They do not affect Status.
	DrainingTypes []sharding.TypeName
}

// Members lists the nodes of the cluster, this one among them, by name. The error is ErrUnavailable before the node
// runs and after it has ended.
func (n *Node) Members() ([]Member, error) {
	if _, err := n.serving(); err != nil {
		return nil, err
	}
	registered := n.peers.Registered()
	known, states := n.gossip.Members(), admin.MemberStates(n.self, registered)
	draining := map[sharding.Member][]sharding.TypeName{}
	for _, r := range registered {
		draining[r.Member] = slices.Clone(r.DrainingTypes)
	}
	members := make([]Member, len(known))
	for i, m := range known {
		members[i] = Member{
			Member:  m.Identity(),
			Address: m.Transport,
			Status:  states(m).String(),
			Zone:    m.Zone,
			Roles:   m.Roles,
			Tags:    m.Tags,

			DrainingTypes: draining[m.Identity()],
		}
	}
	return members, nil
}

// MembersChanged gives what Members does: as it is now, and then each time that something in it has changed. The
// channel is closed when ctx ends or the node does, and at once before the node runs. A receiver that is slow misses
// lists and gets the newest; nothing waits for it.
func (n *Node) MembersChanged(ctx context.Context) <-chan []Member {
	out := make(chan []Member)
	go func() {
		defer close(out)
		var told []Member
		for {
			changed := n.heard.next() // before the look: nothing slips between them
			now, err := n.Members()
			if err != nil {
				return
			}
			to := out
			if slices.EqualFunc(told, now, sameMember) {
				to = nil
			}
			select {
			case to <- now:
				told = now
			case <-changed:
			case <-ctx.Done():
				return
			case <-n.life.closing:
				return
			}
		}
	}()
	return out
}

func sameMember(a, b Member) bool {
	return a.Member == b.Member && a.Address == b.Address && a.Status == b.Status && a.Zone == b.Zone &&
		slices.Equal(a.Roles, b.Roles) && maps.Equal(a.Tags, b.Tags) && slices.Equal(a.DrainingTypes, b.DrainingTypes)
}

// bell wakes all who wait for its next ring.
type bell struct {
	mu   sync.Mutex
	rung chan struct{} // nil: nobody waits
}

func (b *bell) next() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rung == nil {
		b.rung = make(chan struct{})
	}
	return b.rung
}

func (b *bell) ring() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rung != nil {
		close(b.rung)
		b.rung = nil
	}
}
