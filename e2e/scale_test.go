//go:build linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// balanced is a cluster behind HAProxy, whose machines are discarded when they stop.
type balanced struct {
	*cluster
	listen     map[*node]string // of the proxy type
	rooms, api string           // HAProxy's addresses
	log        string           // HAProxy's
}

// startHAProxy runs the manual's block twice: for the proxy type, and for the API. It lists all future nodes.
func (b *balanced) startHAProxy() {
	t := b.t
	block := regexp.MustCompile("(?s)```haproxy\n(.*?)    server a ").
		FindStringSubmatch(readWhole(t, "../docs/services/existing-servers.md"))
	require.NotNil(t, block)
	b.rooms, b.api = freeAddress(t), freeAddress(t)
	var text strings.Builder
	for name, address := range map[string]string{"rooms": b.rooms, "api": b.api} {
		text.WriteString(strings.NewReplacer("listen drover", "listen "+name, ":80\n", address+"\n").Replace(block[1]))
		for _, n := range b.nodes {
			_, port, _ := net.SplitHostPort(n.http)
			target := map[string]string{"rooms": b.listen[n], "api": n.http}[name]
			fmt.Fprintf(&text, "    server %s %s check port %s\n", n.name, target, port)
		}
	}
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "haproxy.cfg"), []byte(text.String()), 0o600))
	log, err := os.Create(filepath.Join(dir, "log"))
	require.NoError(t, err)
	defer log.Close()
	b.log = log.Name()
	cmd := exec.CommandContext(t.Context(), "haproxy", "-db", "-f", filepath.Join(dir, "haproxy.cfg"))
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	eventually(t, "HAProxy has found which nodes are down", func() error {
		if said := readWhole(t, log.Name()); strings.Count(said, "is DOWN") < 2*(len(b.nodes)-len(b.live())) {
			return errors.New(said)
		}
		return nil
	})
}

// awaitBalanced waits until HAProxy sends requests to new nodes: it needs several checks after they are ready.
func (b *balanced) awaitBalanced(nodes []*node) {
	for _, n := range nodes {
		eventually(b.t, "HAProxy uses "+n.name, func() error {
			if said := readWhole(b.t, b.log); strings.Count(said, "/"+n.name+" is UP") < 2 {
				return errors.New(said)
			}
			return nil
		})
	}
}

// startLoad writes to each room, and to as many counters. No write is repeated, and each has to succeed.
func (b *balanced) startLoad() (clients []*roomClient, stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	var wg sync.WaitGroup
	balancer := &node{c: b.cluster, http: b.api}
	for i := range roomKeys {
		c := &roomClient{key: fmt.Sprint("room-", i)}
		clients = append(clients, c)
		wg.Go(func() {
			pace := time.NewTicker(4 * roomPace)
			defer pace.Stop()
			for n := int64(1); ctx.Err() == nil; n++ {
				<-pace.C
				write := strconv.FormatInt(n, 10)
				reply, errRoom := c.post(b.rooms, write)
				value, errCounter := balancer.addTo(c.key, 1)
				if !assert.NoError(b.t, errors.Join(errRoom, errCounter), time.Now()) ||
					!assert.Equal(b.t, write, reply) || !assert.Equal(b.t, n, value, "the counter %s", c.key) {
					return
				}
				c.acknowledged = append(c.acknowledged, write)
			}
		})
	}
	stop = func() { cancel(); wg.Wait() }
	b.t.Cleanup(stop)
	return clients, stop
}

// awaitHealthy waits until only the running nodes are members, and nothing is left to warn of.
func (b *balanced) awaitHealthy() {
	b.t.Helper()
	up := map[string]string{}
	for _, n := range b.live() {
		up[n.name] = "up"
	}
	for _, n := range b.live() {
		n.awaitReady()
		n.awaitMembers(up)
		for _, path := range []string{"/cluster/members", "/cluster/replication", "/readyz"} {
			eventually(b.t, "no warning in "+path, func() error {
				var view struct{ Warnings []string }
				if err := n.get(path, &view); err != nil || len(view.Warnings) == 0 {
					return err
				}
				return fmt.Errorf("%q", view.Warnings)
			})
		}
	}
	first := b.live()[0]
	eventually(b.t, "the voters", func() error { return voters(first, min(len(up), 5)) })
	first.awaitReplicas()
}

// Behind the manual's HAProxy, a cluster grows from three nodes to six and shrinks again, twice, by start and SIGTERM
// alone. The oldest nodes stop: first together, then in turn.
func TestScaleBehindHAProxy(t *testing.T) {
	beside(t)
	if _, err := exec.LookPath("haproxy"); err != nil && os.Getenv("CI") == "" {
		t.Skip("needs haproxy")
	}
	config := keepingConfig(t, "embedded")
	require.NoError(t, os.WriteFile(config, []byte(readWhole(t, config)+roomType), 0o600))
	set := slices.Concat(calm, production,
		[]string{"leave_on_shutdown=true", "shutdown_timeout=80s", "type.counter.shards=12"})
	b, servers := &balanced{cluster: newCluster(t, set...), listen: map[*node]string{}}, newRoomServers(t)
	for i := range 9 {
		n := b.add(fmt.Sprint("n", i))
		n.config, b.listen[n] = config, freeAddress(t)
		n.set = []string{"type.room.url=" + servers.start(n.name), "type.room.proxy.listen=" + b.listen[n]}
		n.env = append(n.env, roomServerForgets)
	}
	monitor := startPrometheus(t, 60)
	start := func(nodes []*node) {
		for _, n := range nodes {
			n.start()
		}
		monitor.scrape(t, "scaled", b.live()...)
		b.awaitHealthy()
	}
	start(b.nodes[:3])
	b.startHAProxy()
	clients, stop := b.startLoad()
	for round, together := range []int{3, 1} {
		start(b.nodes[3*round+3:][:3])
		b.awaitBalanced(b.nodes[3*round+3:][:3])
		for nodes := range slices.Chunk(b.nodes[3*round:][:3], together) {
			for _, n := range nodes {
				n.signal(syscall.SIGTERM)
			}
			for _, n := range nodes {
				require.Zero(t, n.awaitEnd())
				require.Contains(t, n.log(), "this node has left the cluster")
				require.NoError(t, os.RemoveAll(n.data()))
			}
		}
		monitor.scrape(t, "scaled", b.live()...)
		b.awaitHealthy()
	}
	monitor.await(t, "count(up) == 3 and count(drover_ready == 1) == 3 and absent(ALERTS)")
	monitor.rules(t)
	stop()
	servers.check(clients)
	for _, c := range clients {
		assert.EqualValues(t, len(c.acknowledged), b.live()[0].valueOf(c.key), c.key)
	}
}
