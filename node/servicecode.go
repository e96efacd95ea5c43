package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/internal/service/module"
	"github.com/droverhq/drover/sharding"
)

// isService reports whether a service runs the commands of a type. A program's own kind of that name takes precedence.
func (n *Node) isService(t config.Type) bool {
	_, compiled := n.kinds[t.Entity]
	return !compiled && contract.IsKind(t.Entity)
}

// kindOf returns the kind of a type's entities.
func (n *Node) kindOf(t config.Type) sharding.Kind {
	if n.isService(t) {
		return builtin.Service(t.Entity, t.Service.RetryFor)
	}
	return n.kinds[t.Entity]
}

// openServices checks the code in node.toml of the service types that this node hosts. A service need not be up.
// Which code runs is decided once the node has heard from the leader.
func (n *Node) openServices(ctx context.Context, s *startup) error {
	n.batchers, n.services = map[string]*batcher.Batcher{}, map[string]*deploy.Host{}
	var types []sharding.TypeName
	for _, t := range n.cfg.Types {
		if n.isService(t) {
			types = append(types, sharding.TypeName(t.Name))
		}
	}
	n.deployer = deploy.New(deploy.Config{
		Self: n.self, Server: n.isServer, Cluster: deployCluster{s.swap, n.self}, Modules: s.registry, Logger: n.log,
		Reloader: n.reloader, Network: n.opts.platform.network, Types: types, Now: n.clock.Now,
		Entries: func(ctx context.Context, r spec.EntriesRequest) (spec.EntriesView, error) {
			return n.admin.States().Entries(ctx, r)
		},
	})
	s.add("the code of services", n.deployer.Close)
	for method, serve := range n.deployer.Handlers() {
		n.mux.Handle(method, func(ctx context.Context, _ transport.Peer, body []byte) ([]byte, error) {
			return serve(ctx, body)
		})
	}
	for i, t := range n.cfg.Types {
		if !n.isService(t) || !s.types[i].Info.Hosts {
			continue
		}
		b := batcher.New(batcher.Config{
			Type: t.Name, Timeout: t.Service.Timeout, Calls: t.Service.Calls, Effects: t.Service.Effects, Logger: n.log,
			EffectTimeout: t.Service.EffectTimeout,
		})
		s.add("calls to the service of "+t.Name, func() error { b.Close(); return nil })
		h, err := n.deployer.AddHost(ctx, deploy.HostConfig{Type: t, Batcher: b, OpenModule: n.moduleOpener(t)})
		if err != nil {
			return &serviceError{t.Name, err}
		}
		n.batchers[t.Name], n.services[t.Name], s.types[i].Service = b, h, h
		s.types[i].ServiceCalls, s.types[i].ServiceTimeout = t.Service.Calls, t.Service.Timeout
	}
	return nil
}

func (n *Node) moduleOpener(t config.Type) func(context.Context, []byte) (deploy.Code, error) {
	limits := module.Limits{Fuel: t.Service.Fuel, Budget: t.Service.Budget, Memory: int64(t.Service.Memory)}
	return func(ctx context.Context, wasm []byte) (deploy.Code, error) {
		m, err := module.Open(ctx, n.runtime, wasm, limits)
		if err != nil {
			return nil, err
		}
		return m, nil
	}
}

// serviceError says that the code that node.toml names for a type cannot be used.
type serviceError struct {
	typeName string
	err      error
}

func (e *serviceError) Error() string {
	text := e.err.Error()
	if p, ok := errors.AsType[*problem.Error](e.err); ok {
		text = p.Detail
	}
	return fmt.Sprintf("the service of type %s: %s", e.typeName, text)
}

func (e *serviceError) Unwrap() error { return e.err }

func (e *serviceError) Hint() string {
	if p, ok := errors.AsType[*problem.Error](e.err); ok && p.Hint != "" {
		return p.Hint
	}
	return "see url and [type.service] in node.toml; drover service check tests a module"
}

// loadingServices names a service or a proxy's server that a starting node still waits for, or is empty.
func (n *Node) loadingServices() string {
	for _, t := range n.cfg.Types {
		if p := n.proxies[t.Name]; p != nil && p.Unready() != "" {
			return p.Unready()
		}
		h := n.services[t.Name]
		if h == nil {
			continue
		}
		if h.Starting() {
			return "this node is loading the code of type " + t.Name
		}
		if why := h.Unready(); why != "" {
			return why
		}
	}
	return ""
}

// serviceErrors returns the error of each service that is down.
func (n *Node) serviceErrors() map[sharding.TypeName]error {
	errs := map[sharding.TypeName]error{}
	for _, t := range n.cfg.Types {
		if h := n.services[t.Name]; h != nil && !h.Starting() {
			if err := cmp.Or(h.Err(), n.batchers[t.Name].Status().Err); err != nil {
				errs[sharding.TypeName(t.Name)] = err
			}
		}
	}
	return errs
}
