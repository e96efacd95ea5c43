package membership

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// releases answers a handshake as its address says.
type releases struct{ Transport }

func (releases) CommonVersion(_ context.Context, to transport.Target) (uint8, error) {
	switch to.Addr {
	case "new":
		return protocol.Newest, nil
	case "v0.10.0":
		return protocol.OldestPeer, nil
	case "v0.9.0":
		return 0, &transport.HandshakeError{Reason: transport.ReasonVersion}
	}
	return 0, errors.New("no answer")
}

func TestOlderNodes(t *testing.T) {
	for _, c := range []struct {
		logged, up     string // the addresses of node b in the log, and in gossip
		older, unknown bool
	}{
		{logged: "silent"},
		{logged: "silent", up: "new"},
		{logged: "v0.9.0", older: true},
		{logged: "silent", up: "v0.10.0", older: true},
		{logged: "silent", up: "silent", unknown: true},
	} {
		u := &wholeUpgrade{self: "a", peers: peers.New(sharding.Member{Node: "a"}), transport: releases{}}
		if c.up != "" {
			u.peers.HearGossip([]gossip.Member{{Name: "b", Status: gossip.Up, Info: gossip.Info{Transport: c.up}}})
		}
		b := protocol.MemberRecord{Member: sharding.Member{Node: "b"}, Info: protocol.NodeInfo{Address: c.logged}}
		older, unknown := u.olderNodes(t.Context(), []protocol.MemberRecord{b})
		assert.Equal(t, c.older, len(older) == 1, "%+v", c)
		assert.Equal(t, c.unknown, unknown != nil, "%+v", c)
	}
}
