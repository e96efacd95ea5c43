package node

import (
	"context"
	"maps"

	"github.com/droverhq/drover/internal/cluster/gossip"
)

// followTags announces the tags of each reloaded configuration, until ctx ends. Rules and strategies use those of the
// registration, and lists of members those of gossip.
func (n *Node) followTags(ctx context.Context) {
	current := n.cfg.Tags
	for {
		select {
		case <-ctx.Done():
			return
		case tags := <-n.tags:
			if maps.Equal(tags, current) {
				continue
			}
			current = tags
			n.log.Info("this node's tags have changed", "tags", tags)
			n.data.TagsChanged(tags)
			err := n.gossip.Update(func(i *gossip.Info) { i.Tags = tags })
			if err != nil {
				n.log.Warn("cannot announce the new tags by gossip yet", "error", err)
			}
		}
	}
}
