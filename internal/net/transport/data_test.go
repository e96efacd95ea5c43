package transport

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

func TestDataGoesStraightToWhoAskedForIt(t *testing.T) {
	bubble.Test(t, testDataGoesStraightToWhoAskedForIt)
}

func testDataGoesStraightToWhoAskedForIt(t *testing.T) {
	open := func(*Config) {}
	a, b := start(t, "a", open), start(t, "b", open)
	meet(a, b)
	send := func(to sharding.Member, text string) {
		require.NoError(t, a.SendControl(to, []byte("control "+text)))
		require.NoError(t, a.SendData(to, []byte(text)))
	}
	for _, to := range []*node{a, b} {
		send(to.member, "before")
		to.rec.untilIn(t, a.member, Data, "opened", "frame before")
		straight := make(chan string, 1)
		to.OnData(
			func(from sharding.Member, frames ...[]byte) { straight <- string(from.Node) + " " + string(frames[0]) },
		)
		send(to.member, "between")
		require.Equal(t, "a between", <-straight)
		to.OnData(nil)
		send(to.member, "after")
		to.rec.untilIn(t, a.member, Data, "opened", "frame before", "frame after")
		to.rec.untilIn(
			t,
			a.member,
			Control,
			"opened",
			"frame control before",
			"frame control between",
			"frame control after",
		)
	}
}

// Both replication classes reach the consumer while it is registered. A frame that it rejects is reported, and the
// stream continues.
func TestReplicationGoesStraightToItsConsumer(t *testing.T) {
	bubble.Test(t, testReplicationGoesStraightToItsConsumer)
}

func testReplicationGoesStraightToItsConsumer(t *testing.T) {
	open := func(*Config) {}
	a, b := start(t, "a", open), start(t, "b", open)
	meet(a, b)
	for class, bulk := range map[Class]bool{Records: false, Snapshots: true} {
		a.SendReplication(b.member, []byte("before"), bulk)
		b.rec.untilIn(t, a.member, class, "opened", "frame before")

		got := make(chan string, 2)
		b.OnReplication(func(from sharding.Member, frame []byte) error {
			if string(frame) == "bad" {
				return errors.New("malformed")
			}
			got <- string(from.Node) + " " + string(frame)
			return nil
		}, func(from sharding.Member, err error) { got <- string(from.Node) + " " + err.Error() })
		a.SendReplication(b.member, []byte("bad"), bulk)
		a.SendReplication(b.member, []byte("good"), bulk)
		require.Equal(t, "a malformed", <-got)
		require.Equal(t, "a good", <-got)

		b.OnReplication(nil, nil)
		a.SendReplication(b.member, []byte("after"), bulk)
		b.rec.untilIn(t, a.member, class, "opened", "frame before", "frame after")
	}
}
