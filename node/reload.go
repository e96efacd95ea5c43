package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/sharding"
)

// Reload gives a running node another configuration, as SIGHUP does with node.toml. Changes to strategies and to
// cluster-wide settings are proposed to the cluster in the background; how that ends is in the log. Tags, HTTP tokens
// and gossip keys apply at once. Every other key that differs from the node's own needs a restart, which the log says
// too.
//
// The error says what is wrong with cfg: nothing has changed then. cfg must not be changed afterwards. Reload may be
// called at any time, before the node is ready too; of several configurations that wait the newest counts.
func (n *Node) Reload(cfg *Config) error {
	if cfg == nil {
		return errors.New("node.Reload needs a configuration: take that of node.LoadConfig")
	}
	var kinds []sharding.Kind
	for _, k := range n.kinds { // unordered: names alone
		kinds = append(kinds, k)
	}
	if err := cfg.Validate(kindNames(kinds)); err != nil {
		return err
	}
	if key := n.cfg.OtherIdentity(cfg); key != "" {
		return fmt.Errorf("%s is not that of this node, so the file may be empty or another node's: correct it, or "+
			"restart the node with it", key)
	}
	running := *n.cfg // the tags share their size limit with keys that are not reloaded
	running.Tags = config.Resolve(cfg, nil).Tags
	if err := running.Validate(kindNames(kinds)); err != nil {
		return err
	}
	if err := n.secrets.Reload(cfg); err != nil {
		return err
	}
	n.reloaded.Store(n.reloadedConfig().Reloaded(cfg))
	sendNewest(n.tags, running.Tags)
	sendNewest(n.reloads, cfg)
	return nil
}

// reloadedConfig returns the configuration of the start, with the keys that reloads have applied.
func (n *Node) reloadedConfig() *Config { return cmp.Or(n.reloaded.Load(), n.cfg) }

func (n *Node) fileLeaseTTL() time.Duration { return n.reloadedConfig().Sharding.LeaseTTL }

// sendNewest puts a value into a channel of capacity 1, without blocking.
func sendNewest[T any](c chan T, value T) {
	for {
		select {
		case c <- value:
			return
		default:
		}
		select {
		case <-c: // an older one, which nobody has taken yet
		default:
		}
	}
}

// followReloads announces the tags and settings of each reloaded configuration, until ctx ends. Rules and strategies
// use the tags of the registration, and lists of members those of gossip.
func (n *Node) followReloads(ctx context.Context) {
	current := n.cfg.Tags
	for {
		select {
		case <-ctx.Done():
			return
		case tags := <-n.tags:
			if !maps.Equal(tags, current) {
				current = tags
				n.announceTags(tags)
			}
			n.data.SettingsFiled(n.reloadedRegions())
		}
	}
}

func (n *Node) announceTags(tags map[string]string) {
	n.log.Info("this node's tags have changed", "tags", tags)
	n.data.TagsChanged(tags)
	err := n.gossip.Update(func(i *gossip.Info) { i.Tags = tags })
	if err != nil {
		n.log.Warn("cannot announce the new tags by gossip yet", "error", err)
	}
}
