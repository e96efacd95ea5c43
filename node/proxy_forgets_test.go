package node

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A node without gossip.join passes validation as a single node, even if it has peers.
func TestUndeclaredProxyBesideOthersIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var first *member
		for i, name := range []string{"a", "b"} {
			c, room := f.config(name), NewType(simRoomType, config.EntityProxy)
			room.URL = bubble.Serve(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).URL
			room.Strategy, room.Proxy.Listen, room.Proxy.Key = c.Types[0].Strategy, simAddress(i, proxyPort), "host"
			room.Proxy.ServerForgets = true
			c.Types = append(c.Types, room)
			if m := f.start(c); first == nil {
				first = m
			}
			f.settled()
		}
		warnings := func(m *member) string { return strings.Join(m.proxyWarnings(), "\n") }
		assert.NotContains(t, warnings(first), config.OldCopiesHint)

		assert.NoError(t, f.stop(first))
		c := first.cfg
		c.Gossip.Join, c.Types[1].Proxy.ServerForgets, f.alone = nil, false, true
		c.Gossip.Bind, c.Transport.Bind = first.addr.Gossip, first.addr.Transport
		first = f.start(c)
		f.settled()
		assert.Contains(t, warnings(first), config.OldCopiesHint)
	})
}
