package consensus

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/droverhq/drover/sharding"
)

// A change is planned for the configuration that was read. Another leader may change that before the plan is applied.
// So raft is given the index of the configuration that the plan is for, and refuses the change if it has a later one.
// Raft's API (1.8) returns the configuration without its index, so both are recorded here, from committed entries and
// from snapshots.

// errOutdated means that raft's configuration is not the one that a change was planned for. The caller plans again.
var errOutdated = errors.New("raft's configuration has changed since this was planned")

// configuration is the newest committed configuration of raft that this server knows of. Only such a one can be
// changed.
type configuration struct {
	mu      sync.Mutex
	index   uint64 // 0: none yet
	servers []raftServer
}

// note takes a committed configuration. Snapshots that are read to be sent to others hold older ones.
func (c *configuration) note(index uint64, from raft.Configuration) {
	servers, err := serversOf(from)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil && index > c.index { // latestServers fails too, so nothing is planned
		c.index, c.servers = index, servers
	}
}

// noted is a store of snapshots that has the configuration noted of each that raft reads.
type noted struct {
	raft.SnapshotStore
	in *configuration
}

// Open implements raft.SnapshotStore.
func (n noted) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, data, err := n.SnapshotStore.Open(id)
	if err == nil {
		n.in.note(meta.ConfigurationIndex, meta.Configuration)
	}
	return meta, data, err
}

// read returns the servers, which must not be modified, and the configuration's index.
func (c *configuration) read() ([]raftServer, uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.servers, c.index
}

// has reports whether a server is in the configuration, as a voter or a non-voter.
func (c *configuration) has(id raft.ServerID) bool {
	servers, _ := c.read()
	return slices.ContainsFunc(servers, func(s raftServer) bool { return s.ID.String() == string(id) })
}

func serversOf(c raft.Configuration) ([]raftServer, error) {
	var out []raftServer
	for _, s := range c.Servers {
		id, err := sharding.ParseIncarnation(string(s.ID))
		if err != nil {
			return nil, fmt.Errorf("raft configuration: %w", err)
		}
		out = append(out, raftServer{ID: id, Address: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return out, nil
}

// isOutdated reports whether raft refused a change because of its index. Raft has no type for that error.
func isOutdated(err error) bool {
	return err != nil && strings.HasPrefix(err.Error(), "configuration changed since ")
}
