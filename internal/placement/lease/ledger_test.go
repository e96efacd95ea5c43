package lease

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The ledger merges and deletes grants. It must answer like a list of all of them.
func TestLedgerAgainstAListOfAllGrants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ms := func(label string) time.Duration {
			return time.Duration(rapid.IntRange(0, 20).Draw(t, label)) * time.Millisecond
		}
		now, revision, members := at(0), uint64(1), []sharding.Member{a, b}
		floor := now.Add(ms("floor"))
		l, all := NewLedger(floor, Mutations{}), map[sharding.Member][]grant{}
		t.Repeat(map[string]func(*rapid.T){
			"wait":           func(*rapid.T) { now = now.Add(ms("wait") / 2) },
			"change the map": func(*rapid.T) { revision++ },
			"grant": func(t *rapid.T) {
				who, expiry := rapid.SampledFrom(members).Draw(t, "member"), now.Add(ms("TTL"))
				l.Granted(who, now, revision, expiry)
				all[who] = append(all[who], grant{revision, expiry})
			},
			"": func(t *rapid.T) {
				for _, who := range members {
					want := floor
					for fence := range revision + 2 {
						for _, g := range all[who] {
							if g.revision < fence {
								want = max(want, g.expiry)
							}
						}
						require.Equal(t, max(want, now-1), max(l.CoveredUntil(who, fence), now-1), "fence %d", fence)
					}
					require.Equal(t, want, l.Expiry(who, 0))
				}
			},
		})
	})
}

func TestOnlyAGrantCoversShards(t *testing.T) {
	l := NewLedger(at(10), Mutations{})
	l.Joined(a, at(20))
	assert.Equal(t, at(20), l.Expiry(a, time.Second))
	l.Stalled(at(30))
	assert.Equal(t, at(30), l.Expiry(a, time.Second))
	l.Heard(a, at(5))
	assert.Equal(t, at(1005), l.Expiry(a, time.Second))
	assert.Equal(t, at(10), l.CoveredUntil(a, 9))
	l.Forget(a)
	assert.Equal(t, at(30), l.Expiry(a, time.Second))
}

func TestRevocationNeedsAMajorityOfTheCurrentVoters(t *testing.T) {
	l := NewLedger(at(0), Mutations{})
	report := func(voter sharding.Member, fence, version uint64) bool {
		return l.Reported(voter, protocol.LeaseRevoked{Member: owner, Fence: fence, Version: version})
	}
	assert.True(t, report(a, 9, 7))
	assert.False(t, report(a, 9, 7), "a repeat")
	report(b, 8, 7)
	report(c, 9, 6)
	report(owner, 9, 7)
	assert.False(t, l.Revoked(owner, 9, three), "an earlier fence, earlier voters, and no voter")
	assert.True(t, l.Revoked(owner, 8, three))
	assert.False(t, l.Revoked(a, 8, three), "another member")
}

func TestRevocationIsRepeatedWithTheHighestFence(t *testing.T) {
	l := NewLedger(at(0), Mutations{})
	for _, step := range []struct {
		ms          int
		fence, want uint64
	}{{0, 5, 5}, {1, 5, 0}, {2, 6, 6}, {101, 5, 0}, {102, 5, 6}} {
		send, _ := l.Revoke(owner, at(step.ms), step.fence)
		assert.Equal(t, step.want, send, "at %d ms", step.ms)
	}
}
