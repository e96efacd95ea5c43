//go:build linux

package fleet

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// fault injects a lasting fault into the victim, or into its link to the peer.
type fault func(c *serviceCluster, victim, peer *machine) (heal func())

const (
	noFault    = "none"
	leaderOnly = "leader-only" // its peer is the leader
	slowDisk   = "slow-disk"
)

var faults = map[string]fault{
	noFault: func(*serviceCluster, *machine, *machine) func() { return func() {} },
	"inbound": func(c *serviceCluster, victim, _ *machine) func() {
		return c.drop("tcp dport 7947", links{victim: c.except(victim)})
	},
	"one-way": func(c *serviceCluster, victim, peer *machine) func() {
		return c.drop("", links{peer: {victim}})
	},
	"cut": func(c *serviceCluster, victim, peer *machine) func() {
		return c.drop("", between(victim, peer))
	},
	leaderOnly: func(c *serviceCluster, victim, leader *machine) func() {
		return c.drop("", between(victim, c.except(victim, leader)...))
	},
	"loss": func(c *serviceCluster, victim, _ *machine) func() {
		return c.drop("numgen random mod 100 < 20", between(victim, c.except(victim)...))
	},
	// A tunnel with a smaller MTU than the interfaces, which sends no ICMP errors.
	"large-packets": func(c *serviceCluster, victim, _ *machine) func() {
		return c.drop("ip length > 1450", between(victim, c.except(victim)...))
	},
	slowDisk: func(c *serviceCluster, victim, _ *machine) func() {
		c.gate.slow.Store(int64(victim.cmd.Process.Pid))
		return func() {
			c.gate.slow.Store(0)
			assert.Positive(c.t, c.gate.delayed.Swap(0), "the fault delayed no fsync")
		}
	},
	"dead-service": func(c *serviceCluster, victim, _ *machine) func() {
		kill(c.services[victim])
		return func() { c.startService(victim) }
	},
	"hung-service": func(c *serviceCluster, victim, _ *machine) func() {
		require.NoError(c.t, c.services[victim].Process.Signal(syscall.SIGSTOP))
		return func() { require.NoError(c.t, c.services[victim].Process.Signal(syscall.SIGCONT)) }
	},
	"new-disk": func(_ *serviceCluster, victim, _ *machine) func() {
		victim.replaceDisk(syscall.SIGKILL)
		return func() {}
	},
}

// replaceDisk stops the node with the signal, and starts it with an empty data directory.
func (m *machine) replaceDisk(stop syscall.Signal) {
	m.signal(stop)
	m.awaitEnd()
	require.NoError(m.f.t, os.RemoveAll(m.data()))
	require.NoError(m.f.t, os.Mkdir(m.data(), 0o700))
	m.warm()
	m.start()
}

// links maps receivers to their senders.
type links map[*machine][]*machine

// between returns both directions of the links between m and its peers.
func between(m *machine, peers ...*machine) links {
	out := links{m: peers}
	for _, peer := range peers {
		out[peer] = []*machine{m}
	}
	return out
}

var droppedPackets = regexp.MustCompile(`counter packets [1-9]`)

// drop discards the packets on the links that match an nftables expression. It filters at the receiver, because a
// sender's kernel would report the loss to the socket. A fault that drops nothing fails the test.
func (c *serviceCluster) drop(match string, on links) (heal func()) {
	return c.filter(match, "drop", on)
}

// reject answers TCP packets with a reset, so that connections break and new ones are refused.
func (c *serviceCluster) reject(match string, on links) (heal func()) {
	return c.filter(match+" tcp flags & rst == 0", "reject with tcp reset", on)
}

var firewallTables atomic.Int64

func (c *serviceCluster) filter(match, verdict string, on links) (heal func()) {
	table := fmt.Sprint("ip fault", firewallTables.Add(1))
	nft := func(m *machine, commands ...string) []byte {
		out, err := m.command("nft", strings.Join(commands, "; ")).CombinedOutput()
		require.NoError(c.t, err, "%s", out)
		return out
	}
	for receiver, senders := range on {
		commands := []string{
			"add table " + table, "add chain " + table + " input { type filter hook input priority 0; }",
		}
		for _, s := range senders {
			commands = append(commands,
				fmt.Sprintf("add rule %s input ip saddr %s %s counter %s", table, s.address, match, verdict))
		}
		nft(receiver, commands...)
	}
	return func() {
		var rules []byte
		for receiver := range on {
			rules = append(rules, nft(receiver, "list table "+table)...)
			nft(receiver, "delete table "+table)
		}
		assert.Regexp(c.t, droppedPackets, string(rules), "the fault dropped no packet")
	}
}
