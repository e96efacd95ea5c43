// Package registry gives a node the WebAssembly modules of strategies and services, and decides whether it may run
// them.
//
// Modules and their signatures are in the node's modules.Store. What is missing there is fetched from other nodes
// (fetch.go; wire.go has the calls). A type's digest and signing_keys in this node's node.toml say which modules the
// node trusts (trust.go). Strategies and services share signing_keys, while digest pins the strategy alone
// (services.go).
//
// The package starts no goroutine.
package registry

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/sharding"
)

// Cluster reaches the other nodes.
type Cluster interface {
	// Stands waits until the node has started. It returns false if the node stops instead.
	Stands() bool
	// Others lists the other nodes that are up.
	Others() []Peer
	// AskMember calls another node.
	AskMember(ctx context.Context, to sharding.Member, method string, body []byte) ([]byte, error)
}

// Peer is another node that is up.
type Peer struct {
	Member sharding.Member
	Server sharding.Incarnation // zero unless it is a Raft server
}

// Config makes a Registry. Every field is required.
type Config struct {
	Node        sharding.NodeID
	Types       []config.Type
	Store       *modules.Store
	Cluster     Cluster
	BuiltinName func([32]byte) (string, bool) // of the built-in modules of this and earlier releases
	Logger      *slog.Logger
}

// Registry is safe for concurrent use.
type Registry struct {
	cfg      Config
	store    *modules.Store
	policies atomic.Pointer[policies]
	lookups  logging.Limiter // limits the requests for signatures, by module
}

// New returns a registry that trusts what cfg.Types allow.
func New(cfg Config) (*Registry, error) {
	r := &Registry{cfg: cfg, store: cfg.Store}
	r.lookups.Every = 2 * time.Second
	if err := r.SetTypes(cfg.Types); err != nil {
		return nil, err
	}
	return r, nil
}

// Store returns this node's store.
func (r *Registry) Store() *modules.Store { return r.store }

// Put stores a module and its signatures on this node. It does not check whether the module is trusted.
func (r *Registry) Put(wasm []byte, signatures []trust.Signature) (digest.Digest, error) {
	d, err := r.store.Put(wasm)
	if err == nil {
		err = r.PutSignatures(d, signatures)
	}
	return d, err
}
