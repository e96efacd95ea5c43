package region

import (
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
)

// After a handoff, the new owner holds a sender's messages until the earlier ones are forwarded or reported as lost. A
// former owner that is partitioned may do neither. So the holds of its shards are short while a partition lasts,
// wherever those shards move next. Other handoffs keep the full time, and stay lossless.

func (sh *shard) notePartition(partitioned []sharding.Member) {
	switch {
	case slices.Contains(partitioned, sh.record.Source),
		sh.receiver.Holding() && slices.Contains(partitioned, sh.receiver.Source()):
		sh.partitioned = true
	case len(partitioned) == 0:
		sh.partitioned = false
	}
}

func (sh *shard) holdTimeout(cfg *Config) time.Duration {
	if sh.partitioned {
		return cfg.HoldFor / 5
	}
	return cfg.HoldFor
}
