package node

import (
	"github.com/droverhq/drover/internal/journal/embedded"
	"github.com/droverhq/drover/internal/machine"
	"github.com/droverhq/drover/internal/replica"
	"github.com/droverhq/drover/internal/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/copies"
	"github.com/droverhq/drover/sharding/protocol"
)

// openCopies puts what keeps the copies of shards equal between the entities and the store in data_dir.
func (n *Node) openCopies(disk *embedded.Store) (*replica.Store, error) {
	limits := n.cfg.Migration
	return replica.Open(replica.Config{
		Machine: copies.Config{Self: n.self, AtOnce: limits.MaxAtOnce, MaxLog: int64(limits.PauseLog)},
		Limits: replica.Limits{
			Rate:         int64(limits.Rate),
			PauseLatency: limits.PauseLatency,
			PauseCPU:     limits.PauseCPU,
			PauseQueue:   limits.PauseQueue,
			DiskQueue:    func() int { return machine.DiskQueue(n.dir.Path(embedded.DirName)) },
		},
		Disk:     disk,
		Send:     n.sendToCopy,
		ToLeader: func(m protocol.Message) { n.data.ToLeader(m, protocol.VersionOfCopies) },
		Now:      now,
		Logger:   n.log,
	})
}

func (n *Node) sendToCopy(to sharding.Member, frame []byte, bulk bool) {
	class := transport.Records
	if bulk {
		class = transport.Snapshots
	}
	if err := n.transport.Send(to, class, frame); err != nil { // the machine repeats what matters
		n.log.Debug("a message for a copy could not be sent", "to", to, "error", err)
	}
}

func (n *Node) frameOfCopy(from sharding.Member, frame []byte) {
	if n.copies == nil {
		return
	}
	if err := n.copies.Handle(from, frame); err != nil {
		n.data.Counters().BadFrames.Add(1)
		if ok, hidden := n.badFrames.Pass(string(from.Node)); ok {
			n.log.Warn("a frame of a copy cannot be read: it is dropped",
				"from", from, "error", err, "repeated", hidden)
		}
	}
}
