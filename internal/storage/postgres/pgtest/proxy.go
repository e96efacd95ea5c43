//go:build unix

package pgtest

import (
	"context"
	"net"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// Proxy is the network between a client and a server, on loopback. It can be lost.
type Proxy struct {
	URL string // of the server, through the proxy

	to   string
	wg   sync.WaitGroup
	mu   sync.Mutex
	lost bool
	ways []*way
}

// way is one connection through the proxy. Once it is dead it swallows what comes, and neither end hears of that: so
// it is with a connection that a firewall has forgotten.
type way struct {
	ends [2]net.Conn
	dead atomic.Bool
	deaf atomic.Bool  // the server's answers are lost, and the server hears all
	left atomic.Int64 // if positive, how many more bytes of the client pass before the way is dead
}

// NewProxy starts a proxy in front of a database, which ends with the test.
func NewProxy(t testing.TB, database string) *Proxy {
	t.Helper()
	u, err := url.Parse(database)
	require.NoError(t, err)
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p := &Proxy{to: u.Host}
	u.Host = lis.Addr().String()
	p.URL = u.String()
	p.wg.Go(func() { p.serve(lis) })
	t.Cleanup(func() {
		require.NoError(t, lis.Close())
		p.mu.Lock()
		for _, w := range p.ways {
			w.close()
		}
		p.mu.Unlock()
		p.wg.Wait()
	})
	return p
}

// Lose has nothing pass any more. Connections that are open now, or are opened meanwhile, never carry anything again.
func (p *Proxy) Lose() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lost = true
	for _, w := range p.ways {
		w.dead.Store(true)
	}
}

// LoseAnswers has the server hear what comes over the connections that are open now, and nobody hear its answers.
func (p *Proxy) LoseAnswers() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.ways {
		w.deaf.Store(true)
	}
}

// LoseAfter lets about n more bytes of each open connection reach the server, and then nothing. It returns a function
// that reports whether this has happened to one of them.
func (p *Proxy) LoseAfter(n int64) (lost func() bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ways := slices.Clone(p.ways)
	for _, w := range ways {
		w.left.Store(n)
	}
	return func() bool { return slices.ContainsFunc(ways, func(w *way) bool { return w.dead.Load() }) }
}

// Mend lets new connections through.
func (p *Proxy) Mend() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lost = false
}

func (p *Proxy) serve(lis net.Listener) {
	for {
		client, err := lis.Accept()
		if err != nil {
			return
		}
		server, err := new(net.Dialer).DialContext(context.Background(), "tcp", p.to)
		if err != nil {
			_ = client.Close()
			continue
		}
		w := &way{ends: [2]net.Conn{client, server}}
		p.mu.Lock()
		w.dead.Store(p.lost)
		p.ways = append(p.ways, w)
		p.mu.Unlock()
		p.wg.Go(func() { w.carry(client, server) })
		p.wg.Go(func() { w.carry(server, client) })
	}
}

func (w *way) close() {
	for _, end := range w.ends {
		_ = end.Close()
	}
}

// carry takes bytes from one end to the other. The end of one ends both, unless the way is dead.
func (w *way) carry(from, to net.Conn) {
	b := make([]byte, 32<<10)
	for {
		n, err := from.Read(b)
		if w.dead.Load() || w.deaf.Load() && from == w.ends[1] {
			if err != nil {
				return
			}
			continue
		}
		if _, wrong := to.Write(b[:n]); wrong != nil || err != nil {
			w.close()
			return
		}
		if from == w.ends[0] && w.left.Load() > 0 && w.left.Add(-int64(n)) <= 0 {
			w.dead.Store(true)
		}
	}
}
