package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A burst offers the inboxes' service more than it can take: numbered asks without keys or retries, and Sends from
// several inboxes to one. Each inbox lists what it has applied.

const (
	burstInboxes = 24
	burstAsks    = 600
	burstLasts   = 2 * time.Second
	burstTimeout = time.Second
	burstTurn    = 150 * time.Millisecond // so a node takes 27 a second
	burstSenders = 6
	burstSends   = 5 // of each
)

type simOrder struct {
	To   string
	From int
	Seq  int
}

var (
	cmdWork    = durable.Command[simInbox, int, durable.None]{Name: "work"}
	cmdScatter = durable.Command[simInbox, simOrder, durable.None]{Name: "scatter"}
	cmdGather  = durable.Command[simInbox, simOrder, durable.None]{Name: "gather"}
)

func (in *simInbox) work(_ *durable.Turn, n int) (durable.None, error) {
	bubble.Sleep(burstTurn)
	in.Worked = append(in.Worked, n)
	return durable.None{}, nil
}

func (*simInbox) scatter(t *durable.Turn, o simOrder) (durable.None, error) {
	for o.Seq = 1; o.Seq <= burstSends; o.Seq++ {
		cmdGather.Send(t, simInboxes.Ref(o.To), o, nil)
	}
	return durable.None{}, nil
}

func (in *simInbox) gather(_ *durable.Turn, o simOrder) (durable.None, error) {
	if o.Seq != in.Gathered[o.From]+1 {
		in.OutOfOrder++
	}
	in.Gathered[o.From] = o.Seq
	return durable.None{}, nil
}

// simBurst is the outcomes of one burst.
type simBurst struct {
	s      *simulation
	prefix string
	errs   [burstAsks]error
}

func (b *simBurst) inbox(n int) durable.Ref[simInbox] {
	return simInboxes.Ref(fmt.Sprint(b.prefix, n%burstInboxes))
}

func (s *simulation) overload(m *simMachine) (heal func()) {
	b := &simBurst{s: s, prefix: fmt.Sprint("burst-", s.episodes, "-", m, "-")}
	p, single := m.process.Load(), s.single
	var calls sync.WaitGroup
	for n := 0; n < burstAsks && p != nil; n++ {
		calls.Go(func() {
			sleepIn(s.ctx, time.Duration(n)*burstLasts/burstAsks)
			ctx, cancel := context.WithTimeout(s.ctx, burstTimeout)
			defer cancel()
			_, b.errs[n] = cmdWork.Ask(ctx, p, b.inbox(n), n)
		})
	}
	for from := range burstSenders {
		s.bank.writers.Go(func() {
			sleepIn(s.ctx, burstLasts/2)
			s.await("the Sends of a burst", transferTimeout, func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(durable.WithKey(ctx, "scatter"), 5*time.Second)
				defer cancel()
				_, err := cmdScatter.Ask(ctx, s.bank.routed, b.inbox(1+from), simOrder{To: b.inbox(0).ID, From: from})
				return err
			})
		})
	}
	return func() {
		calls.Wait()
		if p != nil {
			s.afterHealing = append(s.afterHealing, b.check)
		}
		overloaded := func(err error) bool { return errors.Is(err, sharding.ErrOverloaded) }
		if single && s.ok() && !(slices.ContainsFunc(b.errs[:], overloaded) && slices.Contains(b.errs[:], nil)) {
			s.failf("a burst must get both replies and refusals: %v", b.errs)
		}
	}
}

// check requires that the asks ran at most once and in order: all that were answered, and none that was refused. It
// returns an error until the Sends have arrived.
func (b *simBurst) check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for i := range burstInboxes {
		in, err := cmdShowInbox.Ask(ctx, b.s.bank.routed, b.inbox(i), durable.None{})
		if err != nil {
			return err
		}
		distinct := slices.Compact(slices.Clone(in.Worked))
		if in.OutOfOrder > 0 || !slices.IsSorted(in.Worked) || len(distinct) != len(in.Worked) {
			b.s.failf("inbox %s has run messages twice or out of order: %+v", b.inbox(i).ID, in)
		}
		for n := i; n < burstAsks; n += burstInboxes {
			ran, err := slices.Contains(in.Worked, n), b.errs[n]
			if ran && errors.Is(err, sharding.ErrUnavailable) || !ran && err == nil {
				b.s.failf("inbox %s has run %v, but ask %d has ended with %v", b.inbox(i).ID, in.Worked, n, err)
			}
		}
		if i == 0 && slices.Min(in.Gathered[:]) < burstSends {
			return fmt.Errorf("of %d Sends from each sender, %v have arrived", burstSends, in.Gathered)
		}
	}
	return nil
}
