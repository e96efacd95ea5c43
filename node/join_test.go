package node

import (
	"encoding/base64"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// A join address that cannot work is named with what is wrong about it: another port of a node, with or without a
// gossip key, or this node itself.
func TestWrongJoinAddress(t *testing.T) {
	key := config.Secret(base64.StdEncoding.EncodeToString(make([]byte, 32)))
	for name, keys := range map[string][]config.Secret{"without a key": nil, "with a key": {key}} {
		bubble.Run(t, name, func(t *testing.T) {
			f := newFleet(t)
			ac := f.config("a")
			ac.Gossip.Keys = keys
			a := f.start(ac)
			f.settled()
			for what, address := range map[string]string{"a transport port": a.addr.Transport,
				"an HTTP port": a.addr.HTTP} {
				c := f.config("x")
				c.Gossip.Keys, c.Gossip.Join = keys, []string{address}
				x := f.start(c)
				require.Eventually(t,
					func() bool { return x.log.contains(address + " is not a gossip port, it is " + what) },
					patience, poll, "%s: %s", what, x.log.tail())
				assert.True(t, x.log.contains("gossip.bind"))
				require.NoError(t, f.stop(x))
			}
		})
	}
}

func TestJoiningOneself(t *testing.T) { bubble.Test(t, testJoiningOneself) }

func testJoiningOneself(t *testing.T) {
	f := newFleet(t)
	f.alone = true
	c := f.config("x")
	c.Gossip.Bind = freeAddress(t)
	c.Gossip.Join = []string{c.Gossip.Bind}
	x := f.start(c)
	require.Eventually(t, func() bool { return x.log.contains("names only this node") }, patience,
		poll)
	assert.Empty(t, x.dir.Cluster(), "a node with a join address founds no cluster alone")

	require.NoError(t, f.stop(x))

	// One list for all nodes, oneself among them, is as good as one without.
	f.alone = false
	a := f.start(f.config("a"))
	y := f.config("y")
	y.Gossip.Bind = freeAddress(t)
	y.Gossip.Join = []string{y.Gossip.Bind, a.addr.Gossip}
	f.start(y)
	f.settled()
}

const firstFixedPort, fixedPorts = 12000, 20000

// givenAddresses keeps freeAddress from returning an address again before its node has bound it.
var givenAddresses sync.Map

// freeAddress finds a port that is free for TCP and UDP, below those that the kernel gives to whoever asks for any.
func freeAddress(t *testing.T) string {
	network := bubble.Network(t, "test")
	for range 1000 {
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(firstFixedPort+rand.IntN(fixedPorts)))
		if _, given := givenAddresses.LoadOrStore(address, true); given {
			continue
		}
		tcp, err := network.Listen(t.Context(), address)
		if err != nil {
			continue
		}
		udp, err := network.ListenPacket(t.Context(), address)
		require.NoError(t, tcp.Close())
		if err == nil {
			require.NoError(t, udp.Close())
			return address
		}
	}
	t.Fatal("no free port")
	return ""
}

// A node that binds port 0 must not get the port of another that is stopped, and will start again.
func TestEphemeralPortsAreAboveFixedOnes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, err := bubble.Network(t, "test").Listen(t.Context(), "127.0.0.1:0")
		require.NoError(t, err)
		defer l.Close()
		require.GreaterOrEqual(t, l.Addr().(*net.TCPAddr).Port, firstFixedPort+fixedPorts)
	})
}

func TestNewWithoutConfig(t *testing.T) {
	t.Parallel()
	_, err := New(nil, Options{})
	require.ErrorContains(t, err, "DefaultConfig")
	cfg := DefaultConfig()
	cfg.Name = "n"
	_, err = New(cfg, Options{})
	require.NoError(t, err)
}

// SIGTERM ends a node that is still joining, at once: also where what it joins takes its connection and never answers.
func TestEndWhileJoining(t *testing.T) { bubble.Test(t, testEndWhileJoining) }

func testEndWhileJoining(t *testing.T) {
	silent := bubble.Listen(t, "127.0.0.1:0")
	f := newFleet(t)
	c := f.config("x")
	c.Gossip.Join = []string{silent.Addr().String()}
	began := time.Now()
	x := f.start(c)
	conn, err := silent.Accept() // it is at it
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, f.stop(x))
	assert.Less(t, time.Since(began), 10*time.Second, "gossip has waited for the answer until its time-out")
}
