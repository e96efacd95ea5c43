package transport

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/net/pki"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/sharding"
)

// Bounds of what is carried, in bytes.
const (
	MaxFrame        = 16<<20 + 4<<10 // of class data: the largest reply fits
	MaxControlFrame = 16 << 20       // a registration names each shard that the node serves
	MaxCopyFrame    = 64 << 20       // the largest record, though its rows are tiny
	MaxCall         = 16<<20 + 8<<10 // body of a request or an answer: the largest row of an entity fits
	maxMethod       = 255
)

// Config describes one node's transport. Self, Label, Bind and Logger must be set.
type Config struct {
	Self      sharding.Member
	Label     string               // cluster of node.toml
	ClusterID sharding.Incarnation // zero: not known yet, see SetClusterID
	Roles     []string
	Versions  Versions // wire versions that this node reads; zero: 1 alone

	Bind         string // host:port; port 0 takes a free one, see Addr
	Advertise    string // where peers reach Bind, see package reach; empty: Bind itself
	InsecureBind bool   // without TLS: allow Bind beyond loopback, with a gossip key

	Network reach.Network // nil: the machine's

	Keys   [][]byte         // gossip keys, 16 bytes or more each; all are accepted, see SetKeys
	TLS    *pki.Credentials // nil: no TLS; see SetCredentials
	Logger *slog.Logger
	Faults *Faults // nil outside tests
	// OnStranger is told the address of a peer that turned out to belong to another cluster. It must not block.
	OnStranger func(address string)
	// CheckLabel may refuse an authenticated peer of this cluster because of its Label. It may be nil.
	CheckLabel func(label string) error

	HandshakeTimeout time.Duration // default 5 s
	Handshakes       int           // unfinished inbound ones at once, default 512
	BackoffMin       time.Duration // default 50 ms
	BackoffMax       time.Duration // default 2 s
	QueueFrames      int           // a (peer, class), default 65 536
	QueueBytes       int           // a (peer, class), default 16 MiB; half as much again for class data

	beat      time.Duration // between signs of life, default 5 s; see pulse
	grace     time.Duration // for a peer to show a certificate of a new bundle, default 5 s; see reviewLoop
	dataBytes int           // default of QueueBytes for class data: the largest reply leaves space for other frames
}

// queueBytes bounds the queue of a class.
func (cfg *Config) queueBytes(class Class) int {
	if class == Data {
		return max(cfg.QueueBytes, cfg.dataBytes)
	}
	return cfg.QueueBytes
}

func (cfg *Config) fill() {
	cfg.Network = cmp.Or(cfg.Network, reach.OS)
	if cfg.QueueBytes <= 0 {
		cfg.dataBytes = 24 << 20
	}
	if cfg.Versions == (Versions{}) {
		cfg.Versions = Versions{Oldest: 1, Newest: 1}
	}
	cfg.Roles = slices.Compact(slices.Sorted(slices.Values(cfg.Roles)))
	for _, d := range []struct {
		at      *time.Duration
		initial time.Duration
	}{
		{&cfg.HandshakeTimeout, 5 * time.Second},
		{&cfg.BackoffMin, 50 * time.Millisecond},
		{&cfg.BackoffMax, 2 * time.Second},
		{&cfg.beat, 5 * time.Second},
		{&cfg.grace, 5 * time.Second},
	} {
		if *d.at <= 0 {
			*d.at = d.initial
		}
	}
	for _, n := range []struct {
		at      *int
		initial int
	}{
		{&cfg.Handshakes, 512}, {&cfg.QueueFrames, 64 << 10}, {&cfg.QueueBytes, 16 << 20},
	} {
		if *n.at <= 0 {
			*n.at = n.initial
		}
	}
}

func (cfg *Config) validate() error {
	if cfg.Logger == nil {
		return errors.New("transport: no logger is given")
	}
	if cfg.Self.Incarnation.IsZero() {
		return errors.New("transport: the node has no incarnation")
	}
	id := pki.Identity{Cluster: cfg.Label, Node: cfg.Self.Node, Roles: cfg.Roles}
	if err := id.Validate(); err != nil {
		return fmt.Errorf("transport: %w", err)
	}
	if len(cfg.Advertise) > pki.MaxName {
		return fmt.Errorf("transport.advertise has %d bytes: at most %d are allowed", len(cfg.Advertise), pki.MaxName)
	}
	if n := len((&hello{greeting: cfg.greeting()}).encode()) + pki.MaxName + maxKeys*macSize + 64; n > maxMessage {
		return errors.New("transport: the roles are too long together: use fewer or shorter ones")
	}
	if cfg.TLS != nil {
		return cfg.TLS.Identity.Certifies(cfg.Label, cfg.Self.Node, cfg.Roles)
	}
	if _, _, err := net.SplitHostPort(cfg.Bind); err != nil {
		return fmt.Errorf("transport.bind %q: want host:port: %w", cfg.Bind, err)
	}
	// What is forwarded from an advertised address comes from loopback: whoever reaches it would be believed.
	for _, a := range []struct{ key, address string }{{"bind", cfg.Bind}, {"advertise", cfg.Advertise}} {
		if a.address == "" || isLocal(a.address) || cfg.InsecureBind && len(cfg.Keys) > 0 {
			continue
		}
		return fmt.Errorf("transport.%s %q is not on loopback and there is no TLS: set [tls] (see drover tls), "+
			"or bind to 127.0.0.1, or set transport.insecure_bind together with [gossip] keys", a.key, a.address)
	}
	return nil
}

// isLocal says that an address is on loopback by its own words: what a name resolves to is somebody else's.
func isLocal(address string) bool {
	host, _ := reach.Split(address)
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

func (cfg *Config) greeting() greeting {
	g := greeting{
		mode: modeOpen, versions: cfg.Versions, label: cfg.Label, clusterID: cfg.ClusterID,
		member: cfg.Self, advertise: cfg.Advertise, roles: cfg.Roles,
	}
	switch {
	case cfg.TLS != nil:
		g.mode = modeTLS
	case len(cfg.Keys) > 0:
		g.mode = modeKeyed
	}
	return g
}
