package node

import (
	"context"
	"fmt"
	"time"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

// One caller writes a few kv documents, which an operator deletes and purges. Each acknowledged write must have a
// higher version than all before it, also in a cluster that is restored from an older backup.

const simDocuments = durable.Type[builtin.KVState]("document")

// documentModel has the highest version that the caller has seen of each document.
type documentModel [3]uint64

func (m *simModel) writeDocuments(ctx context.Context) {
	for sleepIn(ctx, time.Millisecond+seeded.N(modelPause)) {
		try, cancel := context.WithTimeout(ctx, 3*time.Second)
		i, api := seeded.N(len(m.documents)), m.s.machines[seeded.N(len(m.s.machines))].api
		t, id := sharding.TypeName(simDocuments), fmt.Sprint(i)
		switch seeded.N(6) { // the rule holds whether or not these succeed
		case 0:
			_, _ = client.Call(try, api, spec.DeleteEntity, spec.DeleteRequest{Type: t, ID: id, AcceptDataLoss: true})
		case 1:
			_, _ = client.Call(try, api, spec.Purge, spec.PurgeRequest{Type: t, ID: id, AcceptDataLoss: true})
		default:
			_ = m.putDocument(try, m.s.bank.routed, i)
		}
		cancel()
	}
}

func (m *simModel) putDocument(ctx context.Context, through sharding.System, i int) error {
	reply, err := builtin.KVPut.Ask(ctx, through, simDocuments.Ref(fmt.Sprint(i)), builtin.Document("1"))
	if err != nil {
		return err
	}
	if *reply.Version <= m.documents[i] {
		m.s.failf("document %d has got version %d after version %d", i, *reply.Version, m.documents[i])
	}
	m.documents[i] = *reply.Version
	return nil
}

// checkRestored requires that a restored cluster continues above the versions and the last stamp of the lost one.
func (m *simModel) checkRestored(restored *simMachine, lastStamp string) {
	for i := range m.documents {
		m.s.await("a write of a restored document", recoveryBound, func(ctx context.Context) error {
			return m.putDocument(ctx, restored.process.Load(), i)
		})
	}
	v, err := client.Call(m.s.ctx, restored.api, spec.Feeds, spec.FeedsRequest{Type: walletType})
	if m.s.ok() && (err != nil || v.Feeds[0].FirstStamp <= lastStamp) {
		m.s.failf("the restored feed does not begin above the stamp %s: %+v, error %v", lastStamp, v, err)
	}
}

// startSpare founds the cluster that a run ends in, and stops it once it has defined its feed. A resync then gives
// the running cluster the greater stamps.
func (s *simulation) startSpare() *simMachine {
	m := s.newMachine(len(s.machines), 0)
	schedule := m.cfg.Backup
	m.cfg.Backup = config.Default().Backup
	m.start()
	s.await("the spare cluster", time.Minute, m.process.Load().WaitReady)
	s.sleep(2 * time.Second)
	m.terminate()()
	m.cfg.Backup = schedule
	api := s.machines[0].api
	s.await("a resync", recoveryBound, func(ctx context.Context) error {
		return client.Do(ctx, api, spec.ResyncFeed, spec.ResyncRequest{Type: walletType, Feed: "copy"})
	})
	s.model.awaitProjections(api, false)
	return m
}

// lastStamp returns the greatest stamp that has arrived.
func (r *receiver) lastStamp() (stamp string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.latest {
		stamp = max(stamp, c.Stamp)
	}
	return stamp
}
