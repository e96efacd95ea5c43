package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/sharding"
)

// A run ends with a power loss of all machines. The operator then tries both ways back: a restore into a new cluster,
// and old snapshots of the disks.

// simBackup is a backup, and the versions that had been acknowledged when it began.
type simBackup struct {
	file         []byte
	entry        location.Entry // zero unless it was scheduled
	deleted      bool           // from the location
	began, ended time.Time
	versions     [simAccountCount]uint64
}

// simSnapshot is an image of a machine's disk.
type simSnapshot struct {
	root string
	fs   *vfs.MemFS
}

// snapshotDisks takes images of all machines in one instant, while they run.
func (s *simulation) snapshotDisks() (snapshots []simSnapshot) {
	s.faultf("taking snapshots of all disks")
	synctest.Wait()
	for _, m := range s.machines {
		snapshot := simSnapshot{root: m.root + ".snapshot"}
		require.NoError(s.t, copyFiles(m.root, snapshot.root))
		var err error
		snapshot.fs, err = imageAfterKill(m.fs, m.cfg.DataDir)
		require.NoError(s.t, err)
		snapshots = append(snapshots, snapshot)
	}
	return snapshots
}

// disaster ends the cluster, after its last scheduled backup.
func (s *simulation) disaster(last *simBackup, snapshots []simSnapshot) {
	if !s.ok() {
		return
	}
	final, survivor := s.bank.versions(), s.machines[s.rand.IntN(len(s.machines))]
	replicas := survivor.replicatedAccounts()
	s.faultf("all machines lose their power")
	var waits []func()
	for _, m := range s.machines {
		waits = append(waits, m.crash(true))
	}
	for _, wait := range waits {
		wait()
	}
	s.bank.mu.Lock()
	s.bank.keys = nil
	s.bank.mu.Unlock()

	s.location.checkContents()
	s.location.checkChoice(last.entry.Cluster, final, false)
	if s.backup == nil {
		backups := slices.DeleteFunc(slices.Clone(s.location.backups), func(b *simBackup) bool { return b.entry.Empty })
		s.backup = backups[s.rand.IntN(len(backups))]
	}
	s.checkRestore(s.backup)
	if snapshots != nil && s.ok() {
		s.returnToSnapshots(snapshots, survivor)
		s.location.checkChoice(last.entry.Cluster, final, true)
		s.checkSurvivor(survivor, replicas, final)
	}
}

// checkDate fails if a backup has the time of a clock that has jumped. Several faults may outvote the right clocks.
func (s *simulation) checkDate(b *simBackup) {
	r, err := backup.NewReader(bytes.NewReader(b.file))
	if err != nil {
		s.failf("the backup is unreadable: %v", err)
		return
	}
	dated := time.UnixMilli(r.Began)
	if s.single && (dated.After(b.ended.Add(maxClockStep)) || dated.Before(b.began.Add(-maxClockStep))) {
		s.failf("the backup of %s is dated %s", b.began, dated)
	}
}

// checkRestore restores a backup into a new cluster. It must have all writes that were acknowledged before it began,
// and its pending work must complete exactly once. The new cluster's own backups must then have its state.
func (s *simulation) checkRestore(b *simBackup) {
	if !s.ok() {
		return
	}
	if r, err := backup.NewReader(bytes.NewReader(b.file)); err != nil || !r.Head.Consistent {
		s.failf("the backup is unreadable or not consistent: %v", err)
		return
	}
	s.faultf("restoring the backup of %.4f into a new cluster", b.began.Sub(s.began).Seconds())
	m, lastStamp := s.spare, s.model.receiver.lastStamp()
	if m == nil {
		m = s.newMachine(len(s.machines), 0)
	}
	m.cfg.Backup.Every, m.cfg.Backup.Keep = 24*time.Hour, 0
	m.start()
	defer func() { m.terminate()() }()
	p := m.process.Load()
	s.await("the new cluster", time.Minute, p.WaitReady)
	s.sleep(between(s.rand, 10*time.Millisecond, 3*time.Second)) // before, during or after its first backup
	if err := m.api.Restore(s.ctx, bytes.NewReader(b.file)); err != nil {
		s.failf("restore: %v", err)
	}
	var restored [simAccountCount]uint64
	s.await("the restored work", recoveryBound+maxClockStep, func(ctx context.Context) error {
		accounts, err := settledAccounts(func(i int) (simAccount, error) {
			return cmdShow.Ask(ctx, p, accountRef(i), durable.None{})
		})
		for i, a := range accounts {
			if restored[i] = a.Version; err == nil && a.Version < b.versions[i] {
				s.failf("the backup has version %d of account %d, but %d was acknowledged", a.Version, i, b.versions[i])
			}
		}
		return err
	})
	for _, w := range s.model.wallets {
		_, state, err := w.inspect(s.ctx, m.api)
		if s.ok() && (err != nil || !w.mayBeRestoredAs(state, b.began, b.ended)) {
			w.failf("it is restored as %+v: error %v", state, err)
		}
	}
	s.model.awaitProjections(m.api, true)
	s.model.checkRestored(m, lastStamp)
	s.await("a backup of the restored state", recoveryBound, func(context.Context) error {
		file, err := s.location.choose(p.dir.Cluster().String())
		if err != nil {
			return err
		}
		if got, err := accountVersionsIn(file); err != nil || got != restored {
			return fmt.Errorf("the newest has the versions %v instead of %v: error %w", got, restored, err)
		}
		return nil
	})
}

// replicatedAccounts returns the accounts of which the machine has an in-sync replica.
func (m *simMachine) replicatedAccounts() (accounts []int) {
	p := m.process.Load()
	for i := range simAccountCount {
		shard, err := p.data.ShardOf(sharding.TypeName(simAccounts), accountRef(i).ID)
		require.NoError(m.s.t, err)
		if p.data.Record(sharding.TypeName(simAccounts), shard).Copies.Has(p.dir.Identity().Store) {
			accounts = append(accounts, i)
		}
	}
	return accounts
}

// returnToSnapshots starts all machines but one from their snapshots. They take writes and backups, and then the
// survivor joins them. The stores are real files from here on, so that they can be set aside and salvaged.
func (s *simulation) returnToSnapshots(snapshots []simSnapshot, survivor *simMachine) {
	s.faultf("all machines but %s return from their snapshots", survivor)
	s.supervised = true
	for i, m := range s.machines {
		if m != survivor {
			require.NoError(s.t, errors.Join(os.RemoveAll(m.root), copyFiles(snapshots[i].root, m.root),
				os.RemoveAll(filepath.Join(m.root, "witness"))))
			m.fs = snapshots[i].fs
		}
		_, err := vfs.Clone(m.fs, vfs.Default, m.cfg.DataDir, m.cfg.DataDir)
		require.NoError(s.t, err)
		if m.fs = nil; m != survivor {
			m.start()
		}
	}
	for i := range 1 + s.rand.IntN(2*int(simBackupEvery/time.Second)) {
		_ = cmdPost.Tell(s.other(survivor).process.Load(), simInboxes.Ref("after"), i+1) // it may not be ready
		s.sleep(time.Second)
	}
	s.faultf("%s joins them", survivor)
	survivor.start()
	for range 30 {
		s.sleep(time.Second)
		for _, m := range s.machines {
			if isClosed(m.process.Load().done) { // as a service manager would
				m.start()
			}
		}
	}
	s.stopCluster()
}

// checkSurvivor requires that the survivor still has the last version of its accounts, in use or set aside.
func (s *simulation) checkSurvivor(m *simMachine, accounts []int, want [simAccountCount]uint64) {
	dirs, err := filepath.Glob(filepath.Join(m.cfg.DataDir, pebblestore.DirName+"*"))
	require.NoError(s.t, err)
	var found [simAccountCount]uint64
	for _, dir := range dirs {
		versions, err := salvagedVersions(s.ctx, dir)
		s.logf("SALVAGE of %s has the versions %v: error %v", dir, versions, err)
		for i, version := range versions {
			found[i] = max(found[i], version)
		}
	}
	for _, i := range accounts {
		if found[i] < want[i] && s.ok() {
			s.failf("%s had the only replica of version %d of account %d, and now has %d", m, want[i], i, found[i])
		}
	}
}

func salvagedVersions(ctx context.Context, dir string) (versions [simAccountCount]uint64, err error) {
	store, err := pebblestore.OpenStopped(dir)
	if err != nil {
		return versions, err
	}
	defer store.Close()
	salvage, err := backup.NewSalvage([]*pebblestore.Stopped{store})
	var file bytes.Buffer
	if err == nil {
		err = salvage.Write(ctx, &file)
	}
	if err != nil {
		return versions, err
	}
	return accountVersionsIn(file.Bytes())
}
