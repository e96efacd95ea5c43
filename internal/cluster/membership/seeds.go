package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/config"
)

// The seeds are the entries of gossip.join. When all nodes are deployed from one template, the seeds list every node,
// including this one, and so imply how many bootstrap together. A name with several addresses, such as that of a
// headless service, implies nothing: its addresses change while the nodes start.

// seedTimeout is how long a seed may take to reply before the node bootstraps without it.
const seedTimeout = 3 * time.Second

// countSeeds returns the number of nodes in a seed list that includes this node and at least one other, and 0 for any
// other list. An error names a seed that cannot be resolved yet.
func countSeeds(list []string, own addressSet, resolve func(host string) ([]net.IP, error)) (int, error) {
	var nodes []string
	self := false
	for _, entry := range list {
		host, port, err := net.SplitHostPort(entry)
		if err != nil {
			return 0, nil // without a port it may be anybody's
		}
		ips, err := resolve(host)
		if err != nil {
			return 0, fmt.Errorf("gossip.join: %q cannot be resolved yet: %w", host, err)
		}
		var places []string
		four, six := 0, 0
		for _, ip := range ips {
			places = append(places, net.JoinHostPort(ip.String(), port))
			self = self || own.has(ip, port)
			if ip.To4() != nil {
				four++
			} else {
				six++
			}
		}
		if four > 1 || six > 1 {
			return 0, nil
		}
		slices.Sort(places)
		nodes = append(nodes, strings.Join(places, " "))
	}
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)
	if !self || len(nodes) < 2 {
		return 0, nil
	}
	return len(nodes), nil
}

// probeSeeds contacts all seed addresses in parallel. The error names the seeds whose lookup failed; a name that does
// not exist is not an error.
func (b *bootstrapper) probeSeeds(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, seedTimeout)
	defer cancel()
	own := b.localAddresses()
	errs := make([]error, len(b.seeds))
	var tries sync.WaitGroup
	for i, entry := range b.seeds {
		tries.Go(func() {
			host, port, err := net.SplitHostPort(entry)
			if err != nil {
				_ = b.gossip.Meet(bounded, entry) // gossip has a port for it; Join says what is wrong
				return
			}
			ips, err := lookUp(bounded, host)
			if missing, ok := errors.AsType[*net.DNSError](err); err != nil && !(ok && missing.IsNotFound) {
				errs[i] = fmt.Errorf("gossip.join: %q cannot be looked up: %w", host, err)
			}
			for _, ip := range ips {
				if !own.has(ip, port) {
					address := net.JoinHostPort(ip.String(), port)
					tries.Go(func() { _ = b.gossip.Meet(bounded, address) }) // likewise
				}
			}
		})
	}
	tries.Wait()
	return errors.Join(errs...)
}

func lookUp(ctx context.Context, host string) ([]net.IP, error) {
	ctx, cancel := context.WithTimeout(ctx, seedTimeout)
	defer cancel()
	return net.DefaultResolver.LookupIP(ctx, "ip", host)
}

// localAddresses returns the gossip addresses of this node: the advertised one and, if it listens on all interfaces,
// each of the machine's.
func (b *bootstrapper) localAddresses() addressSet {
	own := addressSet{listed: []string{b.gossip.Addr()}}
	if m, known := b.peers.Named(b.self.Node); known {
		own.listed = append(own.listed, m.Gossip)
	}
	host, _, err := net.SplitHostPort(b.gossipBind)
	_, port, portErr := net.SplitHostPort(b.gossip.Addr())
	if err != nil || portErr != nil || host != "" && !net.ParseIP(host).IsUnspecified() {
		return own
	}
	own.loopback = port
	interfaces, err := net.InterfaceAddrs()
	if err != nil {
		return own
	}
	for _, a := range interfaces {
		if ip, ok := a.(*net.IPNet); ok {
			own.listed = append(own.listed, net.JoinHostPort(ip.IP.String(), port))
		}
	}
	return own
}

// addressSet holds the gossip addresses of this node.
type addressSet struct {
	listed   []string
	loopback string // the port, if the node listens on all addresses
}

// has reports whether an address is this node's. The whole loopback network counts: Debian maps the host name to
// 127.0.1.1, which no interface lists.
func (o addressSet) has(ip net.IP, port string) bool {
	return ip.IsLoopback() && port == o.loopback || slices.Contains(o.listed, net.JoinHostPort(ip.String(), port))
}

// BootstrapsAlone reports whether a coordinator with a transport address would start a second cluster if its machine
// were replaced. A cluster on loopback has one machine, and so no member that could outlive it.
func BootstrapsAlone(c *config.Config, address string) bool {
	return len(c.Gossip.Join) == 0 && c.Raft.BootstrapExpect <= 1 && !isLoopback(address)
}

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}
