package coordinator

import (
	"fmt"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func because(c protocol.Cause) string           { return scheduler.Because(c) }
func count(n int, noun string) string           { return scheduler.Count(n, noun) }
func sourceText(s protocol.StrategySpec) string { return scheduler.StrategyName(s) }
func clip(reason string) string                 { return metadata.Clip(reason) }

// has is the verb of count.
func has(n int) string {
	if n == 1 {
		return "has"
	}
	return "have"
}

// nodeText names a process of a node for people.
func nodeText(m sharding.Member) string { return fmt.Sprintf("node %s (%s)", m.Node, m) }
