package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"syscall"
)

// fault is a way in which a server fails.
type fault struct {
	name, title string
	hitsLeader  func(repetition int) bool
	// inject starts the fault. If killing the server does not end it, undo does.
	inject func(*server) (undo func() error, err error)
}

const dropFault = "drop"

var faults = []fault{
	{"kill", "kill -9 of a follower", func(int) bool { return false }, sendSignal(syscall.SIGKILL)},
	{"kill-leader", "kill -9 of the leader", func(int) bool { return true }, sendSignal(syscall.SIGKILL)},
	{"pause", "SIGSTOP", leaderInTurn, sendSignal(syscall.SIGSTOP)},
	{dropFault, "all packets dropped", leaderInTurn, dropPackets},
}

func leaderInTurn(repetition int) bool { return repetition%clusterSize == 1 }

func sendSignal(signal syscall.Signal) func(*server) (func() error, error) {
	return func(s *server) (func() error, error) { return nil, s.cmd.Process.Signal(signal) }
}

func canDrop() error {
	if _, err := exec.LookPath("nft"); err != nil || os.Geteuid() != 0 {
		return errors.New("dropping packets needs root and nft: run as root and install nftables")
	}
	return nil
}

// firewallGroup returns the group ID by which the firewall recognizes a server's sockets, because all servers send
// from one address. It is 0 outside the benchmark's own network namespace.
func (s *server) firewallGroup() uint32 {
	if len(s.addresses) == 0 || os.Getenv(isolatedDir) == "" {
		return 0
	}
	return uint32(netip.MustParseAddrPort(s.addresses[0]).Port())
}

func (s *server) ports() (all []string) {
	for _, address := range s.addresses {
		all = append(all, address[strings.LastIndexByte(address, ':')+1:])
	}
	return all
}

// dropPackets discards all that a server sends, and all that is sent to its ports. It does so on arrival, because the
// kernel would report a loss on departure to the sender.
func dropPackets(s *server) (undo func() error, err error) {
	group := s.firewallGroup()
	if group == 0 {
		return nil, errors.New("packets are dropped only in the benchmark's own network namespace")
	}
	undo = func() error { return nft(fmt.Sprintf("delete table ip fault%d", group)) }
	return undo, nft(fmt.Sprintf(`table ip fault%[1]d {
	chain departure {
		type filter hook output priority 0
		meta skgid %[1]d meta mark set %[1]d
	}
	chain arrival {
		type filter hook input priority 0
		meta mark %[1]d drop
		meta l4proto { tcp, udp } th dport { %[2]s } drop
	}
}`, group, strings.Join(s.ports(), ", ")))
}

func nft(script string) error {
	cmd := exec.CommandContext(context.Background(), "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nft: %w: %s", err, out)
	}
	return nil
}
