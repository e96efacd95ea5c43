package node

import (
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/replica"
	"github.com/droverhq/drover/internal/storage/replication"
)

// openCopies puts what keeps the copies of shards equal between the entities and the store in data_dir.
func (n *Node) openCopies(disk *pebblestore.Store) (*replica.Store, error) {
	limits := n.cfg.Migration
	return replica.Open(replica.Config{
		Machine: replication.Config{
			Self: n.self, MaxJoins: limits.MaxAtOnce, MaxLog: int64(limits.PauseLog), MaxTail: int64(limits.CatchUpLog),
		},
		Limits: replica.Limits{
			Rate:         int64(limits.Rate),
			PauseLatency: limits.PauseLatency,
			PauseCPU:     limits.PauseCPU,
			PauseQueue:   limits.PauseQueue,
			DiskQueue:    func() int { return sys.DiskQueue(n.dir.Path(pebblestore.DirName)) },
		},
		Disk:     disk,
		Send:     n.transport.SendReplication,
		ToLeader: func(m protocol.Message) { n.data.ToLeader(m) },
		Now:      n.opts.platform.now,
		Logger:   n.log,
		Tracer:   n.tracer,

		ScrubEvery: limits.ScrubInterval,
	})
}
