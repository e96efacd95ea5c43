package endpoint

// An address may stand for several nodes: a load balancer picks one for each connection, and a name may have several IP
// addresses. So a host is left by dropping its connections, and by beginning the next with another IP address.
//
// Each new connection looks its name up. A lookup outlives the attempt that has started it, and the last good addresses
// stand in while the name service fails or is slow.

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	lookupWait       = 100 * time.Millisecond // until the last good addresses stand in
	lookupTimeout    = 30 * time.Second
	nextAddressDelay = 100 * time.Millisecond // until the next address of a name is tried too
)

// Lookup resolves a name. Tests replace it.
var Lookup = func(ctx context.Context, name string) ([]net.IPAddr, error) {
	return net.DefaultResolver.LookupIPAddr(ctx, name) // concurrent calls share one query
}

// Transport is the built-in one, with separate connections for each host.
type Transport struct {
	Template *http.Transport // may be changed before the first request

	mu    sync.Mutex // also guards the hosts
	hosts map[string]*host
}

type host struct {
	connections *http.Transport // nil before the first request, and after Leave
	addresses   []net.IPAddr    // of the last lookup that has succeeded
	first       int             // modulo their number, the one to begin with
}

// RoundTrip implements [http.RoundTripper].
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.connectionsTo(r.URL.Host).RoundTrip(r)
}

func (t *Transport) connectionsTo(name string) *http.Transport {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.hosts[name] == nil {
		t.hosts[name] = &host{}
	}
	h := t.hosts[name]
	if h.connections == nil {
		h.connections = t.Template.Clone()
		h.connections.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) {
			return t.dial(ctx, h, address)
		}
	}
	return h.connections
}

// Leave lets later requests to a host reach another node, if it stands for several. Requests in flight go on.
func (t *Transport) Leave(name string) {
	t.mu.Lock()
	var old *http.Transport
	if h := t.hosts[name]; h != nil {
		old, h.connections = h.connections, nil
		h.first++
	}
	t.mu.Unlock()
	if old != nil {
		old.CloseIdleConnections() // also those that become idle later
	}
}

// CloseIdleConnections closes those to all hosts.
func (t *Transport) CloseIdleConnections() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, h := range t.hosts {
		if h.connections != nil {
			h.connections.CloseIdleConnections()
		}
	}
}

// resolve returns the addresses of a host, in the order in which to try them.
func (t *Transport) resolve(ctx context.Context, h *host, name string) ([]net.IPAddr, error) {
	var impatient <-chan time.Time
	t.mu.Lock()
	if len(h.addresses) > 0 {
		impatient = time.After(lookupWait)
	}
	t.mu.Unlock()
	ended := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookupTimeout)
		defer cancel()
		addresses, err := Lookup(ctx, name)
		if len(addresses) > 0 {
			t.mu.Lock()
			h.addresses = addresses
			t.mu.Unlock()
		}
		ended <- err
	}()
	var err error
	select {
	case err = <-ended:
	case <-impatient:
	case <-ctx.Done():
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(h.addresses) == 0 {
		return nil, cmp.Or(err, error(&net.DNSError{Err: "no answer in time", Name: name, IsTimeout: true}))
	}
	first := h.first % len(h.addresses)
	return slices.Concat(h.addresses[first:], h.addresses[:first]), nil
}

// dial returns the first connection that succeeds. net.Dialer would give a silent address the whole timeout.
func (t *Transport) dial(ctx context.Context, h *host, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, ConnectTimeout)
	defer cancel()
	name, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	addresses, err := t.resolve(ctx, h, name)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	connected, failed, returned := make(chan net.Conn), make(chan error, len(addresses)), make(chan struct{})
	defer close(returned)
	attempt := func(ip net.IPAddr) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(ip.String(), port))
		if err != nil {
			failed <- err
			return
		}
		select {
		case connected <- conn:
		case <-returned:
			_ = conn.Close() // another was faster
		}
	}
	for started, failures := 0, 0; failures < len(addresses); {
		var next <-chan time.Time
		if started < len(addresses) {
			go attempt(addresses[started])
			started, next = started+1, time.After(nextAddressDelay)
		}
		select {
		case conn := <-connected:
			return conn, nil
		case failure := <-failed:
			failures, err = failures+1, cmp.Or(err, failure)
		case <-next:
		}
	}
	return nil, err
}
