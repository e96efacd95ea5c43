package control

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/droverhq/drover/internal/cluster/consensus"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/cluster/raftaddr"
	"github.com/droverhq/drover/sharding"
)

// A Raft server is dialed at the addresses that package raftaddr suggests. Some come from gossip, where any node
// with the gossip key can claim to run any server. With TLS such a claim also needs a certificate with the coordinator
// role and the claimed name. Without TLS, the gossip key is enough to impersonate a Raft server or a leader.

// raftStream gives Raft the transport's authenticated connections.
type raftStream struct {
	net.Listener
	self      sharding.Member
	transport Transport
	peers     *peers.Peers
}

// DialRaft implements consensus.StreamLayer.
func (s raftStream) DialRaft(ctx context.Context, server sharding.Incarnation, address string) (net.Conn, error) {
	if consensus.IsNowhere(address) {
		address = ""
	}
	places := raftaddr.Of(server, s.self, s.claims(), address)
	return dialFirst(ctx, places, func(ctx context.Context, to raftaddr.Place) (net.Conn, error) {
		return s.transport.DialRaft(ctx, to.Address, to.Member.Node)
	})
}

// claims lists which member claims to run which Raft server, and where. Gossip comes first because it is more recent
// than the coordinator's records.
func (s raftStream) claims() (out []raftaddr.Word) {
	for _, m := range s.peers.Members() {
		out = append(out, raftaddr.Word{Member: m.Identity(), Server: m.Server, Address: m.Transport})
	}
	for _, m := range s.peers.Registered() {
		out = append(out, raftaddr.Word{Member: m.Member, Server: m.Info.Server, Address: m.Info.Address})
	}
	return out
}

// headStart is how long one address is tried before the next is tried in parallel. A stale address may drop packets
// silently, and an election cannot wait for it.
const headStart = 250 * time.Millisecond

var errNoAddress = errors.New("the raft server has moved, and its new address is not known yet")

type dialer func(context.Context, raftaddr.Place) (net.Conn, error)

// dialFirst returns the first connection that succeeds to any of the places.
func dialFirst(ctx context.Context, places []raftaddr.Place, dial dialer) (net.Conn, error) {
	if len(places) == 0 {
		return nil, errNoAddress
	}
	type result struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	try := func(to raftaddr.Place) {
		conn, err := dial(ctx, to)
		select {
		case results <- result{conn, err}:
		case <-ctx.Done():
			if err == nil {
				_ = conn.Close() // another one was there before, or it is too late
			}
		}
	}
	next := time.NewTimer(0)
	defer next.Stop()
	started := 0
	var errs []error
	for len(errs) < len(places) {
		select {
		case <-ctx.Done():
			return nil, errors.Join(append(errs, ctx.Err())...)
		case o := <-results:
			if o.err == nil {
				return o.conn, nil
			}
			errs = append(errs, o.err)
		case <-next.C:
		}
		if started < len(places) {
			go try(places[started])
			started++
			next.Reset(headStart)
		}
	}
	return nil, errors.Join(errs...)
}
