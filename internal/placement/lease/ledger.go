package lease

import (
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// revokeEvery is the time between repeats of a RevokeLease.
const revokeEvery = 100 * time.Millisecond

// Ledger is what the leader of one term knows of the leases that members may hold. It may overestimate a lease, and
// never underestimates one. All times are on the leader's clock, and the caller includes the margin in them.
type Ledger struct {
	off      Mutations
	floor    sharding.Instant // all leases of earlier leaders have expired after this (I7)
	stalled  sharding.Instant // no member expires before this
	accounts map[sharding.Member]*account
}

// account is the ledger's record of one member.
type account struct {
	expiry  sharding.Instant // never before that of any grant; it only grows
	heardAt sharding.Instant // when its last renewal arrived, granted or not; 0: none has
	grants  []grant          // one for each revision; a grant is deleted only after it has expired

	fence    uint64                                    // the highest that the voters were asked to revoke
	repeatAt sharding.Instant                          // when to ask them again
	reports  map[sharding.Member]protocol.LeaseRevoked // the last one of each voter
}

// grant is a long lease, not a grant of a shard. It covers the shards that the member owned, unfenced, at a revision.
type grant struct {
	revision uint64
	expiry   sharding.Instant
}

// NewLedger returns the ledger of a new leader. Any member may hold a lease of an earlier leader until floor.
func NewLedger(floor sharding.Instant, off Mutations) *Ledger {
	return &Ledger{off: off, floor: floor, accounts: map[sharding.Member]*account{}}
}

func (l *Ledger) account(who sharding.Member) *account {
	a := l.accounts[who]
	if a == nil {
		a = &account{reports: map[sharding.Member]protocol.LeaseRevoked{}}
		l.accounts[who] = a
	}
	return a
}

// Floor returns the time after which all leases of earlier leaders have expired.
func (l *Ledger) Floor() sharding.Instant { return l.floor }

// Joined gives a new member time for its first renewal.
func (l *Ledger) Joined(who sharding.Member, until sharding.Instant) {
	l.account(who).expiry = max(l.account(who).expiry, until)
}

// Forget deletes the record of a member that is no longer registered, and so owns nothing.
func (l *Ledger) Forget(who sharding.Member) { delete(l.accounts, who) }

// Heard records that a renewal has arrived. The member stays registered while that waits for the log.
func (l *Ledger) Heard(who sharding.Member, now sharding.Instant) { l.account(who).heardAt = now }

// Stalled postpones all expiries after a pause of the leader's own process, in which renewals may have queued up.
func (l *Ledger) Stalled(until sharding.Instant) { l.stalled = until }

// Granted records a long lease. It must precede the acknowledgement.
func (l *Ledger) Granted(who sharding.Member, now sharding.Instant, revision uint64, expiry sharding.Instant) {
	a := l.account(who)
	a.expiry = max(a.expiry, expiry)
	kept := a.grants[:0]
	for _, g := range a.grants {
		if g.revision == revision {
			expiry = max(expiry, g.expiry)
		} else if g.expiry >= now {
			kept = append(kept, g)
		}
	}
	a.grants = append(kept, grant{revision, expiry})
}

// Expiry returns the time after which a member may be deregistered: it holds no lease, and was silent for a TTL.
func (l *Ledger) Expiry(who sharding.Member, ttl time.Duration) sharding.Instant {
	a := l.account(who)
	expiry := max(a.expiry, l.floor, l.stalled)
	if a.heardAt != 0 {
		expiry = max(expiry, a.heardAt.Add(ttl))
	}
	return expiry
}

// CoveredUntil returns the time after which no long lease lets a member serve a shard that was fenced at a log index.
func (l *Ledger) CoveredUntil(who sharding.Member, fence uint64) sharding.Instant {
	until := l.floor
	for _, g := range l.account(who).grants {
		if g.revision < fence {
			until = max(until, g.expiry)
		}
	}
	return until
}

// Revoke returns the fence to send to the voters in a RevokeLease, or 0 if none is due, and when to call it again.
func (l *Ledger) Revoke(who sharding.Member, now sharding.Instant, fence uint64) (send uint64, again sharding.Instant) {
	a := l.account(who)
	if fence > a.fence || now >= a.repeatAt {
		a.fence, a.repeatAt = max(a.fence, fence), now.Add(revokeEvery)
		send = a.fence
	}
	return send, a.repeatAt
}

// Reported records a voter's answer to a RevokeLease, and reports whether it is new.
func (l *Ledger) Reported(voter sharding.Member, r protocol.LeaseRevoked) bool {
	reports := l.account(r.Member).reports
	isNew := reports[voter] != r
	reports[voter] = r
	return isNew
}

// Revoked reports whether no short lease lets a member serve a shard that was fenced at a log index (L1).
func (l *Ledger) Revoked(who sharding.Member, fence uint64, voters protocol.LeaseVoters) bool {
	reports, count := l.account(who).reports, 0
	for _, voter := range voters.Members {
		if r := reports[voter]; r.Fence >= fence && (r.Version == voters.Version || l.off.Version) {
			count++
		}
	}
	return 2*count > len(voters.Members)
}
