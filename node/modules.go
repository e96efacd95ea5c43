package node

import (
	"context"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
)

const pruneInterval = time.Minute

// pruneModules deletes the modules that neither the cluster nor this node's files have named for a while.
func (n *Node) pruneModules(ctx context.Context, cluster *swapCluster) {
	tick := time.NewTicker(pruneInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		// A Raft server that has not applied its own registration may not know what is in use.
		current := cluster.Registered()
		cluster.View(func(m *coordinator.Machine) { _, current = m.State().Member(n.self) })
		if !current {
			continue
		}
		deleted, err := n.modules.Prune(slices.Concat(n.strategies.ModulesInUse(), n.deployer.ModulesInUse()))
		for _, d := range deleted {
			n.log.Info("deleted an unused module", "digest", d)
		}
		if err != nil {
			n.log.Warn("cannot delete unused modules: check the permissions of data_dir/modules", "error", err)
		}
	}
}
