package entity

import (
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// backlog blocks the service, and sends three tells to each of more entities than it has slots for. They were
// addressed to the shard sentTo. It returns their payloads by entity, and a place for those that are returned.
func backlog(s *shop, a *adder, sentTo sharding.ShardID) (sent, returned map[string][]string) {
	sent, returned = map[string][]string{}, map[string][]string{}
	s.cfg.NotStarted = func(d *protocol.Deliver, why error) { s.t.Errorf("a tell to %s is lost: %s", d.Entity, why) }
	s.cfg.Returned = func(_ sharding.ShardID, _ sharding.Epoch, messages []*protocol.Deliver) {
		for _, d := range messages {
			returned[d.Entity] = append(returned[d.Entity], string(d.Payload))
		}
	}
	a.hold = make(chan struct{})
	for n := range 3 {
		for i := range manyEntities + 50 {
			id, payload := strconv.Itoa(i), fmt.Appendf([]byte{byte(sharding.FormatJSON)}, `{"plus":%d}`, n+1)
			sent[id] = append(sent[id], string(payload))
			s.Deliver(0, s.epoch, &protocol.Deliver{Shard: sentTo, Entity: id, Payload: payload})
		}
		synctest.Wait()
	}
	return sent, returned
}

func TestHandOffReturnsWhatWaitsForAService(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		sent, returned := backlog(s, a, 0)
		s.cfg.HandOffTimeout = 200 * time.Millisecond
		began := time.Now()
		s.HandOff(0, s.epoch)
		<-s.stopped
		assert.Less(t, time.Since(began), s.cfg.HandOffTimeout)
		assert.Equal(t, sent, returned)
	})
}

// Otherwise newer messages could take their place before the region has them.
func TestReturnedMessagesKeepTheirCapacity(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		budget := queue.NewBudget(0, 0)
		s.cfg.Room = budget.Share()
		_, returned := backlog(s, a, 0)
		s.HandOff(0, s.epoch)
		<-s.stopped
		synctest.Wait()
		var want [2]int64
		for id, payloads := range returned {
			for _, payload := range payloads {
				want[0], want[1] = want[0]+1, want[1]+int64(len(id)+len(payload))
			}
		}
		messages, bytes := budget.Used()
		assert.Equal(t, want, [2]int64{messages, bytes})
	})
}

func TestTellsThatCannotBeForwardedAreHandled(t *testing.T) {
	for name, inherited := range map[string]bool{"no next owner": false, "inherited in a split": true} {
		t.Run(name, func(t *testing.T) {
			serviceTest(t, func(t *testing.T, s *shop, a *adder) {
				stop, sentTo := s.Stop, sharding.ShardID(0)
				if inherited {
					stop, sentTo = s.HandOff, 1
				}
				_, returned := backlog(s, a, sentTo)
				stop(0, s.epoch)
				<-time.After(5 * handoffGrace)
				close(a.hold)
				<-s.stopped
				assert.Empty(t, returned)
				s.epoch++
				s.begin()
				s.is(s.ask("0", "show", 0, 0), "6")
				s.is(s.ask(strconv.Itoa(manyEntities+49), "show", 0, 0), "6")
			})
		})
	}
}

func TestSplitWaitsForInheritedTells(t *testing.T) {
	serviceTest(t, func(t *testing.T, s *shop, a *adder) {
		backlog(s, a, 1)
		began := time.Now()
		time.AfterFunc(20*time.Second, func() { close(a.hold) })
		require.NoError(t, s.awaitInherited(t.Context(), 0))
		assert.InDelta(t, 20, time.Since(began).Seconds(), 1)
	})
}
