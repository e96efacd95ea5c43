package pebblestore_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replica"
	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

// A machine with entities on it loses power again and again, and with each time some of what was not synced. Clients
// send what was not answered again, under its key. Nothing that was acknowledged may be lost, done twice or reordered.

type sum struct{ N int }

var addKind = durable.New(
	"sum",
	durable.Options[sum]{},
	durable.On(durable.Command[sum, int, int]{Name: "add"}, func(s *sum, _ *durable.Turn, n int) (int, error) {
		s.N += n
		return s.N, nil
	}),
	durable.Read(
		durable.Command[sum, bool, int]{Name: "get"},
		func(s *sum, _ *durable.Turn, _ bool) (int, error) { return s.N, nil },
	),
)

// machine runs the entities until it loses power.
type machine struct {
	*entity.Runtime
	pool  *entity.Pool
	store *replica.Store
	epoch sharding.Epoch
	off   chan struct{}

	mu      sync.Mutex
	asks    uint64
	replies map[uint64]chan protocol.Reply
}

func boot(t *testing.T, fs vfs.FS, epoch sharding.Epoch) *machine {
	store := open(t, "store", fs)
	m := &machine{
		pool:    entity.NewPool(),
		store:   store,
		epoch:   epoch,
		off:     make(chan struct{}),
		replies: map[uint64]chan protocol.Reply{},
	}
	m.Runtime = entity.New(entity.Config{
		Type: "sum", Kind: addKind, Pool: m.pool, Store: store, Now: sys.Now,
		Logger: slog.New(slog.DiscardHandler),
		Reply: func(_ sharding.ShardID, _ sharding.Epoch, _ sharding.Member, r protocol.Reply) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.replies[r.Ask] <- r
		},
		Stopped:    func(sharding.ShardID, sharding.Epoch) {},
		NotStarted: func(*protocol.Deliver, error) {},
		Misfit:     func(*protocol.Deliver, string) {},
		Panicked:   func() {},
	})
	m.Start(0, epoch)
	m.Extend([]protocol.ShardEpoch{{Shard: 0, Epoch: epoch}}, sys.Now().Add(time.Hour))
	return m
}

// ask gives the answer, unless the power goes first.
func (m *machine) ask(id, payload string, key protocol.Command) (string, bool) {
	answer := make(chan protocol.Reply, 1)
	m.mu.Lock()
	m.asks++
	n := m.asks
	m.replies[n] = answer
	m.mu.Unlock()
	m.Deliver(
		0,
		m.epoch,
		&protocol.Deliver{Mode: protocol.Ask, Ask: n, Entity: id, Payload: []byte("\x01" + payload), Command: key},
	)
	select {
	case r := <-answer:
		select {
		case <-m.off: // it came too late
			return "", false
		default:
			return string(r.Payload[1:]), r.Status == protocol.StatusOK
		}
	case <-m.off:
		return "", false
	}
}

// fail cuts the power, and gives the disk as it is then.
func (m *machine) fail(fs *vfs.MemFS, r *rand.Rand) *vfs.MemFS {
	close(m.off)
	left := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: r.IntN(101), RNG: r})
	m.Close()
	m.pool.Close()
	_ = m.store.Close()
	return left
}

type call struct {
	id  string
	add int // 0: get
}

var model = porcupine.Model{
	Partition: func(history []porcupine.Operation) (parts [][]porcupine.Operation) {
		by := map[string][]porcupine.Operation{}
		for _, o := range history {
			id := o.Input.(call).id
			by[id] = append(by[id], o)
		}
		for _, part := range by { // unordered: each is judged alone
			parts = append(parts, part)
		}
		return parts
	},
	Init: func() any { return 0 },
	Step: func(state, input, output any) (bool, any) {
		next := state.(int) + input.(call).add
		return output == fmt.Sprint(next), next
	},
}

func TestEntitiesThroughPowerLoss(t *testing.T) {
	seed := seeded.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 1))
	const histories, losses, clients = 20, 5, 4
	for range histories {
		fs := vfs.NewCrashableMem()
		var mu sync.Mutex // of what follows
		now, changed := boot(t, fs, 1), make(chan struct{})
		var history []porcupine.Operation
		ctx, stop := context.WithCancel(t.Context())
		var all sync.WaitGroup
		for client := range clients {
			r := rand.New(rand.NewPCG(seed, random.Uint64()))
			all.Go(func() {
				for n := uint64(1); ctx.Err() == nil; n++ {
					c := call{id: string(rune('a' + r.IntN(3))), add: r.IntN(4)}
					payload := strings.ReplaceAll(`{"add":N}`, "N", fmt.Sprint(c.add))
					if c.add == 0 {
						payload = `{"get":true}`
					}
					key := protocol.Command{Client: sharding.Incarnation{byte(client)}, Seq: n}
					called := int64(sys.Now())
					for answered := false; !answered; {
						mu.Lock()
						m, next := now, changed
						mu.Unlock()
						var value string
						if value, answered = m.ask(c.id, payload, key); answered {
							mu.Lock()
							history = append(
								history,
								porcupine.Operation{
									ClientId: client,
									Input:    c,
									Call:     called,
									Output:   value,
									Return:   int64(sys.Now()),
								},
							)
							mu.Unlock()
							continue
						}
						<-next
					}
				}
			})
		}
		done := func() int { mu.Lock(); defer mu.Unlock(); return len(history) }
		for loss := range losses {
			before := done()
			want := before + random.IntN(30)
			require.Eventually(t, func() bool { return done() >= want }, 30*time.Second, time.Millisecond/10)
			fs = now.fail(fs, random)
			next := boot(t, fs, sharding.Epoch(loss+2))
			mu.Lock()
			now = next
			close(changed)
			changed = make(chan struct{})
			mu.Unlock()
		}
		stop()
		all.Wait()
		now.fail(fs, random)
		require.Equal(
			t,
			porcupine.Ok,
			porcupine.CheckOperationsTimeout(model, history, time.Minute),
			"%d operations",
			len(history),
		)
	}
}
