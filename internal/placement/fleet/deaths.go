package fleet

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A shard can kill its worker, as by using up its memory. All that the leader sees is an expired lease, which it counts
// against every shard of that worker:
//
//	sound ──its owners die twice──▶ suspect ──five times, and no other shard as often──▶ quarantined
//	  ▲                                │                                                      │
//	  └────────────────────────────────┴───── it has run for longer than they survived it ────┘
//
// The suspects of a death are the worker's shards with the highest count. The scheduler starts them on different
// workers, so each further death leaves fewer. It starts a quarantined shard only on a worker without other shards.
//
// Workers also die for other reasons, and no shard must be blamed for those:
//
//   - A lost zone counts once. While many workers die, a shard meets many by chance, so it takes more deaths.
//   - A deploy kills old workers, and a scale-in or a bad machine new ones. So a single suspect goes to the newest
//     worker after an old one has died, and to the oldest after a new one. Only a shard kills both.
//   - A bad release kills all workers after about the same time. So a quarantine needs a worker that has lived longer,
//     or one that ran other shards, and died as soon as it got this one.
//
// If new workers keep dying at once and none lives longer, there are too few to keep the suspects apart. Their shards
// then start in parts, one after the other.
//
// Only the quarantine is in the log. A new leader begins the count of any other shard again.

const (
	suspectAfter    = 2 // deaths
	quarantineAfter = 5
	amidOthersAfter = 8 // replaces quarantineAfter while other workers die too
	// deathMemory is the longest that a shard has to run to be sound again.
	deathMemory = 10 * time.Minute
	// A quarantined shard first starts after firstTrial, so that a mistake costs little. Then the time between its
	// starts doubles between the two bounds.
	firstTrial    = 10 * time.Second
	minQuarantine = time.Minute
	maxQuarantine = 16 * time.Minute
	// partLeases is the time between parts that start in turn: enough to prove one sound, or to see its worker expire.
	partLeases = 3
)

// deaths describes the owners of a shard that have died in a row.
type deaths struct {
	count  int
	sudden int    // the latest of them that have died within a lease of getting the shard
	first  uint64 // the log index at the first one

	// These describe the latest one.
	at        sharding.Instant
	worker    sharding.Member
	grant     uint64        // the log index at which it got the shard, or 0 if that is unknown
	survived  time.Duration // how long it ran the shard; 0 for the first one
	delay     time.Duration // of its next start
	wasNew    bool          // the worker was among the newer ones
	preparing bool          // the worker was only the target, so that the owner runs the shard proves little
	suspects  int           // how many it left, if the shard is one of them; otherwise 0

	grantedAt   sharding.Instant // to the present owner
	quarantines int              // deaths since the quarantine began, including the one that caused it
}

// rank orders the shards of a dead worker. It has a limit, because a sound shard may have met several deadly ones.
func (d *deaths) rank() int { return min(d.count, quarantineAfter) }

// proof returns how long the shard has to run to be sound again.
func (d *deaths) proof(lease time.Duration) time.Duration {
	switch {
	case d.quarantines > 0: // a worker without other shards has more memory to use up
		return min(max(6*d.survived, 2*lease, minQuarantine), max(deathMemory, 2*lease))
	case d.count < suspectAfter || d.preparing:
		return deathMemory
	}
	return max(min(3*d.survived, deathMemory), 2*lease)
}

func (d *deaths) retryAt() sharding.Instant {
	if d == nil || d.delay == 0 {
		return 0
	}
	return d.at.Add(d.delay)
}

// adoptQuarantines finds those of earlier leaders.
func (f *Fleet) adoptQuarantines(now sharding.Instant) {
	t := f.t
	for i := range t.NumShards() {
		onTrial := t.Owner(i) != 0 && len(t.UnorderedShardsOf(t.Owner(i))) == 1 && f.reasonOf(i) == metadata.ReasonTrial
		if onTrial || t.Reason(i) == metadata.ReasonQuarantined {
			d := &deaths{count: quarantineAfter, at: now, grantedAt: now, quarantines: 1}
			if !onTrial {
				d.grant = t.GrantedAt(i)
			}
			f.shards.setDeaths(i, d)
		}
	}
}

func (f *Fleet) reasonOf(i uint32) string {
	x, _ := f.t.Cluster().Explain(f.t.Name(), sharding.ShardID(i))
	return x.Decision.Reason
}

// setDeaths replaces the record of a shard. nil makes it sound.
func (s *shards) setDeaths(i uint32, d *deaths) {
	s.deaths[i] = d
	k, was := slices.BinarySearch(s.isolated, i)
	is := d != nil && (d.quarantines > 0 || d.suspects == 1 && d.count >= quarantineAfter-1)
	if is && !was {
		s.isolated = slices.Insert(s.isolated, k, i)
	} else if was && !is {
		s.isolated = slices.Delete(s.isolated, k, k+1)
	}
}

// noteDeath counts the expiry of a worker against its shards, and returns those that are in quarantine after it.
func (f *Fleet) noteDeath(now sharding.Instant, n uint32, s *session) (quarantined []protocol.ShardEpoch) {
	t := f.t
	if f.off.Deaths || s.ahead {
		return nil
	}
	// It cannot have started a shard of which no reply has told it.
	held := slices.DeleteFunc(t.ShardsOf(n), func(i uint32) bool {
		_, prepared := slices.BinarySearch(s.preparing, i)
		return !prepared && (t.Owner(i) != n || t.GrantedAt(i) > s.told)
	})
	if !s.counted { // otherwise the round that had its expiry was lost
		s.counted = true
		f.countDeath(now, s, held)
	}
	for _, i := range held {
		if f.Quarantined(i) {
			quarantined = append(quarantined, protocol.ShardEpoch{Shard: sharding.ShardID(i), Epoch: t.Epoch(i)})
		}
	}
	return quarantined
}

func (f *Fleet) countDeath(now sharding.Instant, s *session, held []uint32) {
	highest, suspects := 0, 0
	for _, i := range held {
		d := cmp.Or(f.shards.deaths[i], &deaths{first: f.t.Cluster().Index(), grantedAt: s.calledAt})
		d.count++
		d.at, d.worker, d.survived = now, s.member, max(s.calledAt.Sub(d.grantedAt), 0)
		d.grant, d.preparing = f.t.GrantedAt(i), f.t.Cluster().MemberAt(f.t.Owner(i)) != s.member
		if p := f.shards.preparations[i]; p != nil && d.preparing {
			d.survived, d.grantedAt = max(s.calledAt.Sub(p.since), 0), now
		}
		d.sudden++
		if d.survived >= s.lease {
			d.sudden = 0
		}
		f.shards.deaths[i] = d
		if d.rank() > highest {
			highest, suspects = d.rank(), 0
		}
		if d.rank() == highest {
			suspects++
		}
	}
	older, newer, outlived := f.compareWithSurvivors(s)
	for _, i := range held {
		d := f.shards.deaths[i]
		wasOnly, isNew := d.suspects == 1, s.index > d.first
		d.suspects, d.delay, d.wasNew = 0, 0, older > 0 && newer == 0 || isNew && older > newer
		if d.rank() == highest && d.count >= suspectAfter {
			d.suspects = suspects
		}
		worked := s.health.worked && d.grantedAt.Sub(s.health.workedAt) > s.lease // before it got this shard
		amidOthers := older+newer < len(f.sessions)-1 || f.expiredAt > d.grantedAt
		enough := d.count >= amidOthersAfter || d.count >= quarantineAfter && !amidOthers
		switch {
		case d.quarantines > 0:
			d.delay = min(minQuarantine<<min(d.quarantines-1, 10), maxQuarantine)
			d.quarantines++
		case enough && wasOnly && d.suspects == 1 && (outlived || d.sudden > suspectAfter && worked):
			d.delay, d.quarantines = firstTrial, 1
		case d.sudden <= suspectAfter || outlived || !isNew:
		default:
			part := scheduler.Mix(uint64(i)^s.index<<32) % retryParts
			if d.suspects == 1 { // the next worker has to run the others first
				part++
			}
			d.delay = time.Duration(part) * partLeases * s.lease
		}
		if d.quarantines > 0 {
			f.shards.unannounced = append(f.shards.unannounced, i)
		}
		f.shards.setDeaths(i, d)
	}
	f.expiredAt = now
}

// compareWithSurvivors counts those that are older and newer than a dead worker, and reports whether one has run shards
// meanwhile, and lived for longer.
func (f *Fleet) compareWithSurvivors(dead *session) (older, newer int, outlived bool) {
	for _, s := range f.sessions { // unordered: only counts
		switch {
		case s == dead || s.overdue:
			continue
		case s.isOlder(dead):
			older++
		default:
			newer++
		}
		worked := s.health.worked && s.health.workedAt <= dead.calledAt || f.t.NumWanted() == 1
		outlived = outlived || worked && s.calledAt.Sub(s.since) > dead.calledAt.Sub(dead.since)+dead.lease/2
	}
	return older, newer, outlived
}

func (s *session) isOlder(other *session) bool {
	return s.index < other.index || s.index == other.index && s.member.Less(other.member)
}

// noteSurvival follows a call that lists a shard as running.
func (f *Fleet) noteSurvival(now sharding.Instant, s *session, i uint32) {
	if d := f.shards.deaths[i]; d != nil && now.Sub(d.grantedAt) > d.proof(s.lease) {
		f.shards.setDeaths(i, nil)
	}
}

// Quarantined reports whether a shard has been found to kill its workers.
func (f *Fleet) Quarantined(i uint32) bool {
	d := f.shards.deaths[i]
	return d != nil && d.quarantines > 0
}

// JoinedInQuarantine reports whether a worker has joined since the last fatal start of a quarantined shard that has no
// owner. One that has an owner needs no worker yet, and may just have killed it.
func (f *Fleet) JoinedInQuarantine(who sharding.Member) bool {
	_, s := f.sessionOf(who)
	return s != nil && slices.ContainsFunc(f.Isolated(), func(i uint32) bool {
		return f.Quarantined(i) && f.t.Owner(i) == 0 && s.index > f.shards.deaths[i].grant
	})
}

// TakeQuarantined returns the shards whose quarantine has begun or been extended since it was last called.
func (f *Fleet) TakeQuarantined() (shards []uint32) {
	shards, f.shards.unannounced = f.shards.unannounced, nil
	return shards
}

// Isolated returns the shards that are in quarantine or one death from it, and not paused, in order.
func (f *Fleet) Isolated() []uint32 {
	return slices.DeleteFunc(slices.Clone(f.shards.isolated), func(i uint32) bool { return !f.t.Wanted(i) })
}

// Suspect returns the worker whose death a shard is suspected of, and how many shards are. That is 0 for a sound one.
func (f *Fleet) Suspect(i uint32) (of sharding.Member, suspects int) {
	if d := f.shards.deaths[i]; d != nil {
		return d.worker, d.suspects
	}
	return sharding.Member{}, 0
}

// Apart chooses a worker for a suspect, among at least one: that with the fewest suspects of the same death, or
// near a quarantine.
func (f *Fleet) Apart(i uint32, workers []sharding.Member) sharding.Member {
	d, has := f.shards.deaths[i], map[uint32]int{}
	for k, other := range f.shards.deaths {
		if other != nil && other.suspects > 0 && (other.worker == d.worker || other.count >= quarantineAfter-1) {
			has[f.t.Owner(uint32(k))]++
		}
	}
	return slices.MinFunc(workers, func(a, b sharding.Member) int {
		slotA, sessionA := f.sessionOf(a)
		slotB, sessionB := f.sessionOf(b)
		byAge := 1
		if sessionA.isOlder(sessionB) == d.wasNew {
			byAge = -1
		}
		return cmp.Or(cmp.Compare(has[slotA], has[slotB]), byAge)
	})
}
