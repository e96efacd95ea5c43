package config

import "fmt"

// unfound warns of a node that waits for others to found a cluster, and looks for none. It may be right for one node
// that all others name.
func (c *Config) unfound() string {
	return fmt.Sprintf("raft.bootstrap_expect is %d and gossip.join is empty: this node contacts no other node, "+
		"and cannot bootstrap unless the others name this node in their gossip.join", c.Raft.BootstrapExpect)
}
