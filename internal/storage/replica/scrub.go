package replica

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// A scrub verifies the checksums of every replica on this node, one shard after the other. Corruption that a scrub or
// a read finds goes to the machine, which hands the shard over or has the replica rebuilt.

// scrubRest is how many times as long as a shard took a scrub pauses after it, which leaves the disk to the writes.
const scrubRest = 3

// scrubTries is how often a scrub tries a replica whose read fails without a sign of corruption.
const scrubTries = 3

type scrubber struct {
	start chan struct{}

	mu      sync.Mutex
	status  ScrubStatus
	corrupt map[journal.Place]struct{} // the machine tracks only shards that are replicated
	// replicated has this node's shards that another in-sync replica can take over.
	replicated map[journal.Place]bool
}

// ScrubStatus describes the running scrub, or the latest one.
type ScrubStatus struct {
	Running        bool
	Checked, Total int       // shards; Checked stays lower if some could not be read
	Finished       time.Time // of the latest complete one; zero: none since the node started
	Found          uint64    // corrupt replicas since the node started, by scrubs and by reads
}

// Health is what operators and readiness need to know of this node's replicas.
type Health struct {
	Fault      string          // why the disk is unfit to own shards; empty: it is fit
	Reason     reason.Code     // of Fault
	Recovering int             // replicas that are not yet known to be in sync
	Corrupt    []journal.Place // replicas that are not yet rebuilt
	Blocked    []journal.Place // shards of this node that cannot commit because of min_replicas
	Scrub      ScrubStatus
	// Quarantined are the directories of corrupt stores that this node has replaced, until an operator deletes them.
	Quarantined []string
	// Diverged are those of stores with writes that the cluster has lost, likewise.
	Diverged []string
}

// Health takes time in proportion to the number of this node's shards. It waits for no disk.
func (s *Store) Health() Health {
	s.mu.Lock()
	complete, corrupt := s.machine.Replicas()
	h := Health{Fault: s.machine.Fault(), Recovering: s.machine.Recovering(), Blocked: s.machine.BlockedShards()}
	s.mu.Unlock()
	if _, full := s.diskFullFaults.Load(h.Fault); full {
		h.Reason = reason.DiskFull
	}
	h.Quarantined, h.Diverged = s.cfg.Disk.Quarantined(), s.cfg.Disk.Diverged()

	c := &s.scrubber
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range complete {
		delete(c.corrupt, p)
	}
	h.Corrupt, h.Scrub = sortedPlaces(slices.AppendSeq(corrupt, maps.Keys(c.corrupt))), c.status
	return h
}

func sortedPlaces(places []journal.Place) []journal.Place {
	slices.SortFunc(places, func(a, b journal.Place) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Shard, b.Shard))
	})
	return slices.Compact(places)
}

// Scrub starts a scrub, unless one is running. Health reports it as running from now on.
func (s *Store) Scrub() {
	c := &s.scrubber
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.status.Running {
		c.status.Running, c.status.Checked, c.status.Total = true, 0, 0
		c.start <- struct{}{}
	}
}

// runScrubs runs until the store is closed. The first periodic scrub comes early, or a node that restarts daily would
// never have one.
func (s *Store) runScrubs() {
	every := s.cfg.ScrubEvery
	var due <-chan time.Time
	if every > 0 {
		due = time.After(every/24 + rand.N(every/24+1))
	}
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-due:
			due = time.After(every)
			s.Scrub()
		case <-s.cfg.Disk.Repaired():
			s.Scrub()
		case <-s.scrubber.start:
			s.scrub()
		}
	}
}

func (s *Store) scrub() {
	s.mu.Lock()
	places, _ := s.machine.Replicas()
	s.mu.Unlock()
	places = sortedPlaces(append(places, s.gauge.Owned()...))

	c := &s.scrubber
	update := func(change func(*ScrubStatus)) {
		c.mu.Lock()
		defer c.mu.Unlock()
		change(&c.status)
	}
	update(func(st *ScrubStatus) {
		st.Total = len(places)
		maps.DeleteFunc(c.corrupt, func(p journal.Place, _ struct{}) bool { return !slices.Contains(places, p) })
	})
	for tries := 1; len(places) > 0; tries++ {
		began := time.Now()
		err := s.verify(places[0])
		pause := scrubRest * time.Since(began)
		switch {
		case err == nil || errors.Is(err, journal.ErrDamaged):
			places, tries = places[1:], 0
			update(func(st *ScrubStatus) { st.Checked++ })
		case tries < scrubTries:
			pause = max(pause, time.Second)
		default:
			s.cfg.Logger.Warn("a scrub skips a replica that it cannot read", "type", places[0].Type,
				"shard", places[0].Shard, "error", err)
			places, tries = places[1:], 0
		}
		if wait.For(s.ctx, pause) != nil {
			return
		}
	}
	update(func(st *ScrubStatus) { st.Running, st.Finished = false, time.Now() })
}

// verify reads all of a replica from the disk.
func (s *Store) verify(p journal.Place) error {
	err := s.cfg.Disk.Verify(s.ctx, p)
	if err != nil {
		return s.noteDamage(p, err)
	}
	s.scrubber.mu.Lock()
	delete(s.scrubber.corrupt, p)
	s.scrubber.mu.Unlock()
	s.post(replication.Verified{Place: p})
	return nil
}

// noteDamage returns the error of a read, and reports it if it is corruption. The store's lock is not held.
func (s *Store) noteDamage(p journal.Place, err error) error {
	if !errors.Is(err, journal.ErrDamaged) {
		return err
	}
	s.mu.Lock()
	known := s.machine.IsCorrupt(p)
	s.step(replication.Verified{Place: p, Corrupt: true})
	tracked := s.machine.IsCorrupt(p)
	s.unlock()

	c := &s.scrubber
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, listed := c.corrupt[p]; !known && !listed {
		if !tracked {
			c.corrupt[p] = struct{}{}
		}
		c.status.Found++
		s.cfg.Logger.Error("a replica is corrupt; it is rebuilt if the shard has a healthy one", "type", p.Type,
			"shard", p.Shard, "error", err, "hint", "docs/operations/recovery.md")
	}
	return err
}

// followReplicas notes which of this node's shards can be handed over.
func (s *Store) followReplicas(ev replication.MapChanged) {
	isOther := func(store sharding.Incarnation) bool { return store != s.cfg.Machine.Store }
	c := &s.scrubber
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range ev.Records {
		r := &ev.Records[i]
		p := journal.Place{Type: ev.Type, Shard: r.Shard}
		delete(c.replicated, p)
		if r.Copies == nil || r.Copies.Min == 0 { // only cluster version 5 records a minimum
			continue
		}
		if r.Owner == s.cfg.Machine.Self && slices.ContainsFunc(r.Copies.Set, isOther) {
			c.replicated[p] = true
		}
	}
}

// readError returns the error of an entity's read. Corruption is final only if no other replica can take over.
func (s *Store) readError(p journal.Place, err error) error {
	if !errors.Is(s.noteDamage(p, err), journal.ErrDamaged) {
		return err
	}
	s.scrubber.mu.Lock()
	defer s.scrubber.mu.Unlock()
	if s.scrubber.replicated[p] {
		return fmt.Errorf("%w: this replica of %s is corrupt, and another one takes over", journal.ErrUnavailable, p)
	}
	return err
}

// poll tells the machine whether the disk takes changes.
func (s *Store) poll() {
	var ev replication.Polled
	if why := s.cfg.Disk.Refuses(); why != nil {
		ev.Refuses = journal.Cause(why)
		if reason.Of(why) == reason.DiskFull {
			s.diskFullFaults.Store(ev.Refuses, nil)
		}
	}
	s.post(ev)
}
