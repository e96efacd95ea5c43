package node

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/data/builtin"
	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/internal/service/remote"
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
		return builtin.Service(t.Entity, t.Service.RetryFor, t.Service.EffectTimeout)
	}
	return n.kinds[t.Entity]
}

// openServices connects the service types that this node hosts to their code. A service need not be up.
func (n *Node) openServices(_ context.Context, s *startup) error {
	n.batchers = map[string]*batcher.Batcher{}
	for i, t := range n.cfg.Types {
		if !n.isService(t) || !s.types[i].Info.Hosts {
			continue
		}
		target, err := n.openServiceCode(t, s)
		if err != nil {
			return fmt.Errorf("the service of type %s: %w", t.Name, err)
		}
		b := batcher.New(batcher.Config{
			Type: t.Name, Timeout: t.Service.Timeout, Calls: t.Service.Calls, Effects: t.Service.Effects, Logger: n.log,
		})
		s.add("calls to the service of "+t.Name, func() error { b.Close(); return nil })
		b.Activate(target)
		n.batchers[t.Name], s.types[i].Service = b, b
	}
	return nil
}

// openServiceCode opens the code that node.toml names.
func (n *Node) openServiceCode(t config.Type, s *startup) (target batcher.Target, err error) {
	if t.Entity != contract.KindHTTP {
		return target, fmt.Errorf("entity = %q is not available yet", t.Entity)
	}
	secrets, err := remote.SecretFile(t.Service.SecretFile, n.log.With("type", t.Name))
	if err != nil {
		return target, err
	}
	open := func(conns int) (contract.Code, error) {
		c, err := remote.New(remote.Config{
			URL: t.URL, Secrets: secrets, CA: t.Service.CA, Insecure: t.Service.Insecure, Conns: conns,
		})
		if err == nil {
			s.add("connections to the service of "+t.Name, c.Close)
		}
		return c, err
	}
	if target.Turns, err = open(t.Service.Calls + 1); err == nil { // one more for descriptions
		target.Effects, err = open(t.Service.Effects)
	}
	return target, err
}

// serviceWarnings names the services that are down. The node stays ready: every node sees the same outage, and the
// other types go on.
func (n *Node) serviceWarnings() (warnings []string) {
	for _, t := range n.cfg.Types {
		if b := n.batchers[t.Name]; b != nil {
			if err := b.Status().Err; err != nil {
				warnings = append(warnings, fmt.Sprintf("entities of type %s reject commands on this node: %v", t.Name, err))
			}
		}
	}
	return warnings
}
