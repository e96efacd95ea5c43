//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"testing"
)

// Machines are replaced one after the other, as a Deployment or autoscaling does it: a new one starts, an old one gets
// SIGTERM. None of the first is left in the end, and the cluster bears the loss of one of the new ones. Then all end,
// and come back at other addresses.
func TestMachinesAreReplaced(t *testing.T) {
	beside(t)
	c := newCluster(t, quick...)
	first := c.start("a", "b", "c")
	leader, _ := c.leader()
	votes := func(at *node, want int) func() error {
		return func() error {
			members, err := at.members()
			if err != nil {
				return err
			}
			voters := 0
			for _, m := range members {
				if m.Voter && m.State == "up" {
					voters++
				}
			}
			if voters != want {
				return fmt.Errorf("%d of those that are up vote", voters)
			}
			return nil
		}
	}
	eventually(t, "all three vote", votes(leader, 3))
	var fresh []*node
	for i, old := range first {
		n := c.start(fmt.Sprint("new", i))[0]
		old.terminate()
		fresh = append(fresh, n)
	}
	eventually(t, "the new ones vote", votes(fresh[0], 3))
	fresh[1].kill()
	eventually(t, "a loss is borne", func() error { _, err := fresh[0].addTo("still", 1); return err })
	fresh[1].start()
	fresh[1].awaitReady()

	for _, n := range fresh {
		n.terminate()
	}
	for i, n := range fresh { // each knows the others' new addresses, and none the old ones
		n.gossip, n.transport, n.http, n.join = freeAddress(t), freeAddress(t), freeAddress(t), nil
		for _, other := range fresh[:i] {
			n.join = append(n.join, other.gossip)
		}
	}
	for _, n := range fresh {
		n.start()
	}
	eventually(t, "they lead and serve", func() error {
		for _, n := range fresh {
			if _, err := n.addTo("still", 1); err != nil {
				return errors.Join(errors.New(n.name), err)
			}
		}
		return nil
	})
	eventually(t, "all vote still", votes(fresh[2], 3))
}
