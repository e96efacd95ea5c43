package lease

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

var (
	a, b, c, owner = sharding.Member{Node: "a"}, sharding.Member{Node: "b"}, sharding.Member{Node: "c"},
		sharding.Member{Node: "owner"}
	three = protocol.LeaseVoters{Version: 7, Members: []sharding.Member{a, b, c}}
)

func at(ms int) sharding.Instant {
	return sharding.Instant(time.Hour).Add(time.Duration(ms) * time.Millisecond)
}

// pinging returns a holder that needs its lease, and its first ping.
func pinging(t *testing.T) (*Holder, Frame) {
	t.Helper()
	h := NewHolder(Mutations{})
	h.Adopt(at(0), three, 3)
	ping, _ := h.Tick(at(0), true)
	require.NotNil(t, ping)
	return h, *ping
}

func TestAMajorityGrantsTheLeaseFromWhenThePingWasSent(t *testing.T) {
	h, ping := pinging(t)
	h.Promised(at(10), a, ping)
	h.Promised(at(10), a, ping)
	h.Promised(at(10), owner, ping)
	assert.Zero(t, h.Deadline())
	h.Promised(at(20), c, ping)
	assert.Equal(t, at(250), h.Deadline())
}

func TestAPromiseWaitsForItsFence(t *testing.T) {
	h, ping := pinging(t)
	ping.Fence = 20
	h.Applied(19)
	h.Promised(at(1), a, ping)
	h.Promised(at(1), b, ping)
	assert.Zero(t, h.Deadline())

	h.Applied(20)
	again, _ := h.Tick(at(2), false)
	require.NotNil(t, again, "the next ping is due at once")
	again.Fence = 20
	h.Promised(at(3), a, *again)
	h.Promised(at(3), b, *again)
	assert.Equal(t, at(252), h.Deadline())
}

func TestNewVotersEndTheLease(t *testing.T) {
	h, ping := pinging(t)
	h.Adopt(at(1), protocol.LeaseVoters{Version: 8}, 3)
	assert.Equal(t, Never, h.Deadline())
	h.Adopt(at(2), three, 3)
	assert.Equal(t, Never, h.Deadline(), "an older set")

	h.Adopt(at(3), protocol.LeaseVoters{Version: 9, Members: three.Members}, 3)
	h.Promised(at(4), a, ping)
	h.Promised(at(4), b, ping)
	assert.Zero(t, h.Deadline(), "promises for the older set")
}

func TestAnIdleNodePingsOnlyAfterAnAcknowledgement(t *testing.T) {
	h, _ := pinging(t)
	ping, next := h.Tick(at(10_000), false)
	assert.Nil(t, ping)
	assert.Zero(t, next)

	h.Adopt(at(11_000), three, 3)
	ping, _ = h.Tick(at(11_000), false)
	assert.NotNil(t, ping)
	ping, _ = h.Tick(at(11_100), false)
	assert.Nil(t, ping)
}

func TestTheLeaseGrowsWithRoundTripsAndMembers(t *testing.T) {
	h, ping := pinging(t)
	round := func(sent, rtt int) time.Duration {
		next, _ := h.Tick(at(sent), true)
		h.Promised(at(sent+rtt), a, *next)
		h.Promised(at(sent+rtt), b, *next)
		return next.Duration
	}
	h.Promised(at(100), a, ping)
	h.Promised(at(100), b, ping)
	assert.Equal(t, 400*time.Millisecond, round(200, 900))
	assert.Equal(t, MaxDuration, round(4000, 1))
	assert.Equal(t, MinDuration, round(4200, 1))
	h.Adopt(at(4300), three, 1000)
	assert.Equal(t, 600*time.Millisecond, round(4400, 1))
}

func TestOnlyANodeThatReachesTheLeaderIsStarved(t *testing.T) {
	h, _ := pinging(t)
	assert.False(t, h.Starved(at(3000)))
	h.Adopt(at(3000), three, 3)
	assert.False(t, h.Starved(at(3900)))
	assert.True(t, h.Starved(at(4000)))

	ping, _ := h.Tick(at(4000), true)
	h.Promised(at(4001), a, *ping)
	h.Promised(at(4001), b, *ping)
	assert.False(t, h.Starved(at(4002)))
}

func TestAVoterReportsAfterItsEarlierPromises(t *testing.T) {
	v := NewVoter(Mutations{})
	v.Promise(at(0), owner, Frame{Duration: time.Second, Version: 7})
	assert.Zero(t, v.Promise(at(10), owner, Frame{Duration: MinDuration, Version: 6}).Fence)

	revoke := &protocol.RevokeLease{Member: owner, Fence: 20}
	report, wait := v.Revoke(at(100), revoke)
	assert.Nil(t, report)
	assert.Equal(t, time.Second, wait)

	assert.EqualValues(t, 20, v.Promise(at(1000), owner, Frame{Duration: time.Second}).Fence)
	report, _ = v.Revoke(at(1100), revoke)
	assert.Equal(t, &protocol.LeaseRevoked{Member: owner, Fence: 20, Version: 7}, report)
}

func TestAVoterForgetsOnlyAnOwnerThatLeftAfterItsFence(t *testing.T) {
	v := NewVoter(Mutations{})
	v.Promise(at(0), owner, Frame{Duration: time.Second})
	v.Revoke(at(0), &protocol.RevokeLease{Member: owner, Fence: 20})
	v.Forget(at(500), 20, nil)
	v.Forget(at(2000), 19, nil)
	v.Forget(at(2000), 20, []protocol.MemberRecord{{Member: owner}})
	assert.Len(t, v.owners, 1)
	v.Forget(at(2000), 20, nil)
	assert.Empty(t, v.owners)
}

func FuzzDecode(f *testing.F) {
	f.Add(Frame{true, at(1), MinDuration, 7, 20}.Append(nil))
	f.Add(Frame{Duration: time.Hour}.Append(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		if frame, err := Decode(data); err == nil {
			assert.Equal(t, data[:frameSize], frame.Append(nil))
			assert.LessOrEqual(t, frame.Duration, MaxDuration)
		}
	})
}
