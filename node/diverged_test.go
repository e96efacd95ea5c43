package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// crashAll ends the nodes without a handoff.
func (f *fleet) crashAll() {
	all := f.all()
	for _, m := range all {
		m.life.Fail(errors.New("crashed"))
	}
	for _, m := range all {
		require.Error(f.t, f.stop(m))
	}
}

// rejoin starts a node that has run before, and gives it the present addresses of the others.
func (f *fleet) rejoin(c *Config) *member {
	c.Gossip.Join = nil
	return f.start(c)
}

// supervise restarts the nodes that exit for some time, as a service manager does.
func (f *fleet) supervise(d time.Duration) {
	for range d / time.Second {
		bubble.Sleep(time.Second)
		for _, m := range f.all() {
			select {
			case <-m.done:
				require.False(f.t, IsConfig(f.stop(m)), "%v", m.err)
				f.rejoin(m.cfg)
			default:
			}
		}
	}
}

// salvagedIDs returns the entities that a salvage of some stores has.
func salvagedIDs(t *testing.T, dirs ...string) (ids []string) {
	var stores []*pebblestore.Stopped
	for _, dir := range dirs {
		store, err := pebblestore.OpenStopped(dir)
		require.NoError(t, err)
		defer store.Close()
		stores = append(stores, store)
	}
	s, err := backup.NewSalvage(stores)
	require.NoError(t, err)
	best := s.Best[journal.Place{Type: "kv"}]
	require.NoError(t, stores[best.From].Scan(best.Kept, func(r journal.Row) error {
		ids = append(ids, r.Entity)
		return nil
	}))
	return ids
}

// Two nodes return from old disk snapshots. The third has the only copy of later writes, and sets it aside.
func TestOldSnapshotsOfAMajority(t *testing.T) {
	for _, c := range []struct {
		name    string
		stopped bool // the snapshots are of stopped nodes, so both histories continue with the same Raft term
	}{
		{name: "owner"}, {name: "standby with equal terms", stopped: true},
	} {
		bubble.Run(t, c.name, func(t *testing.T) {
			f, third, a, b := replicatedThree(t, func(*Config) {})
			if c.stopped {
				third, a = a, third
				f.crashAll()
			}
			synctest.Wait()
			images := map[*Config]string{a.cfg: t.TempDir(), b.cfg: t.TempDir()}
			for cfg, image := range images {
				copyDir(t, cfg.DataDir, image)
			}
			if c.stopped {
				a, b, third = f.rejoin(a.cfg), f.rejoin(b.cfg), f.rejoin(third.cfg)
				f.settled()
			}
			third.put(t, "lost", 10)
			oldStore := third.dir.Identity().Store
			bubble.Sleep(third.cfg.Sharding.LeaseTTL)
			f.crashAll()

			for cfg, image := range images {
				copyDir(t, image, cfg.DataDir)
			}
			a, b = f.rejoin(a.cfg), f.rejoin(b.cfg)
			for i := range 20 { // the Raft log, the epoch and the shard's log all outgrow the lost ones
				a.put(t, fmt.Sprint("new", i), 10)
				bubble.Sleep(time.Second)
			}
			f.rejoin(third.cfg)
			f.supervise(10 * time.Second)
			f.settled()
			a.awaitStandbys(t, 2)

			third = f.nodes[third.cfg.Name]
			require.NotEqual(t, oldStore, third.dir.Identity().Store, "an empty store with the old ID may be refused")
			aside := filepath.Join(third.cfg.DataDir, "store.diverged-1")
			require.Contains(t, scrape(t, third.addr.HTTP), "drover_stores_diverged 1")
			require.DirExists(t, filepath.Join(aside, "raft"))
			health, err := client.Call(t.Context(), a.api(t), spec.Health, spec.None{})
			require.NoError(t, err)
			require.Contains(t, fmt.Sprint(health.Nodes), aside)

			require.NoError(t, f.stop(b))
			require.Contains(t, salvagedIDs(t, aside), "lost")
			require.Contains(t, salvagedIDs(t, filepath.Join(b.cfg.DataDir, "store"), aside), "lost")

			require.NoError(t, os.RemoveAll(aside))
			bubble.Sleep(2 * time.Second)
			require.Contains(t, scrape(t, third.addr.HTTP), "drover_stores_diverged 0")
		})
	}
}

// The third node has a higher term, so it wins the next election. Now the other two have writes that the log lacks.
// Both set them aside, and the quorum survives that.
func TestOriginalLogWinsLater(t *testing.T) { bubble.Test(t, testOriginalLogWinsLater) }

func testOriginalLogWinsLater(t *testing.T) {
	f, third, a, b := replicatedThree(t, func(*Config) {})
	f.crashAll()
	images := map[*Config]string{a.cfg: t.TempDir(), b.cfg: t.TempDir()}
	for cfg, image := range images {
		copyDir(t, cfg.DataDir, image)
	}
	for range 2 {
		a, b, third = f.rejoin(a.cfg), f.rejoin(b.cfg), f.rejoin(third.cfg)
		f.settled()
		third.put(t, "original", 10)
		f.crashAll()
	}
	for cfg, image := range images {
		copyDir(t, image, cfg.DataDir)
	}
	a, b = f.rejoin(a.cfg), f.rejoin(b.cfg)
	a.put(t, "restored", 10)
	bubble.Sleep(a.cfg.Sharding.LeaseTTL)
	f.crashAll()

	f.rejoin(third.cfg)
	f.rejoin(a.cfg)
	f.supervise(15 * time.Second)
	f.rejoin(b.cfg)
	f.supervise(15 * time.Second)
	for _, m := range []*member{a, b} {
		require.Contains(t, salvagedIDs(t, filepath.Join(m.cfg.DataDir, "store.diverged-1")), "restored")
	}
	require.NoDirExists(t, filepath.Join(third.cfg.DataDir, "store.diverged-1"))
	f.settled()
}
