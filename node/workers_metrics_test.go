package node

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/worker"
)

// awaitSamples waits until one scrape has all these lines.
func (m *member) awaitSamples(t *testing.T, lines ...string) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		var got []string
		for line := range strings.Lines(scrape(t, m.addr.HTTP)) {
			if strings.Contains(line, `type="poller"`) {
				got = append(got, strings.TrimSpace(line))
			}
		}
		for _, line := range lines {
			assert.Contains(c, got, line)
		}
	}, 2*time.Minute, time.Second)
}

// The total must not fall with the workers, or an autoscaler would remove the others too.
func TestLoadOfWorkersIsExported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		c := f.withPoller("a")
		c.Types[len(c.Types)-1].Worker.MaxShards = numShards / 2
		a := f.start(c)
		f.settled()
		assert.NotContains(t, scrape(t, a.addr.HTTP), "drover_worker_type_load", "unknown is not 0")
		w1, _ := f.startPoller("w1", ""), f.startPoller("w2", "")
		total := `drover_worker_type_load{metric="cost",type="poller"} 120`
		a.awaitSamples(t, total, `drover_worker_load{metric="cost",type="poller",worker="w1"} 60`,
			`drover_worker_shards{type="poller"} 12`, `drover_load_report_failing{type="poller"} 0`)
		w1.cut.Store(true)
		bubble.Sleep(time.Minute)
		a.awaitSamples(t, total, `drover_shards_unallocated{type="poller"} 6`)
		assert.NotContains(t, scrape(t, a.addr.HTTP), `"w1"`)

		f.startPoller("mute", "", func(c *worker.Config) {
			c.Handle = func(ctx context.Context, _ *worker.Shard) error { <-ctx.Done(); return nil }
		})
		a.awaitSamples(t, total, `drover_load_report_failing{type="poller"} 1`)
	})
}

func TestNamesWithoutAWorkerAreCountedByCause(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		a := f.start(f.withNamedPoller("a"))
		f.settled()
		await := func(edit, loss, unallocated int) {
			t.Helper()
			a.awaitSamples(t, fmt.Sprint(`drover_worker_unmatched_shards{cause="edit",type="poller"} `, edit),
				fmt.Sprint(`drover_worker_unmatched_shards{cause="loss",type="poller"} `, loss),
				fmt.Sprint(`drover_shards_unallocated{type="poller"} `, unallocated))
		}
		put := func(name, rule string) {
			items := []spec.NamePut{{Name: name, Require: spec.Some(rule)}}
			operate(t, a, spec.EditNames, spec.EditRequest{Type: "poller", Put: items})
		}
		await(0, 0, 0)
		put("typo", "zone=esat")
		put("gate", "zone=east")
		put("door", "zone=west")
		await(0, 0, 3) // without any worker, the rules are not the cause
		east, _ := f.startPoller("w1", "east"), f.startPoller("w2", "west")
		await(1, 0, 1)
		east.cut.Store(true)
		await(1, 1, 2)
		operate(t, a, spec.EditNames,
			spec.EditRequest{Type: "poller", Pause: []string{"typo"}, Delete: []string{"gate"}})
		await(0, 0, 0)
		put("new", "zone=esat") // it gets a number that has had an owner
		put("door", "zone=wets")
		await(2, 0, 2)
	})
}

func TestNoPlanIsSafeWhileShardsFail(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleetWithBuiltins(t)
		a := f.start(f.withPoller("a"))
		f.settled()
		f.startPoller("w1", "", func(c *worker.Config) {
			c.Handle = func(context.Context, *worker.Shard) error { return errors.New("no target") }
		})
		bubble.Sleep(time.Minute)
		assert.NotEqual(t, spec.PlanSafe, operate(t, a, spec.Plan, spec.PlanRequest{}).Verdict)
	})
}

func TestStuckPreparationsAreCounted(t *testing.T) {
	for _, fault := range []string{"hangs", "fails"} {
		bubble.Test(t, func(t *testing.T) {
			f := newFleetWithBuiltins(t)
			c := f.withPoller("a")
			c.Types[len(c.Types)-1].Worker.PrepareTimeout = time.Minute
			a := f.start(c)
			f.settled()
			var broken atomic.Bool
			prepares := func(c *worker.Config) {
				c.Prepare = true
				c.Handle = func(ctx context.Context, s *worker.Shard) error {
					switch {
					case !broken.Load():
						if err := s.Take(ctx); err != nil {
							return err
						}
						s.Ready()
					case fault == "fails":
						return errors.New("no snapshot")
					}
					<-ctx.Done()
					return nil
				}
			}
			f.startPoller("w1", "", prepares)
			a.awaitPollers(t, numShards)
			sound := `drover_worker_stuck_preparations{type="poller"} 0`
			a.awaitSamples(t, sound)
			broken.Store(true)
			f.startPoller("w2", "", prepares)
			bubble.Sleep(2 * time.Minute)
			for k := range 24 { // for longer than its alert waits
				bubble.Sleep(30 * time.Second)
				stuck := regexp.MustCompile(`stuck_preparations{type="poller"} [1-9]`)
				require.True(t, stuck.MatchString(scrape(t, a.addr.HTTP)), "%s, at sample %d", fault, k)
			}
			assert.Equal(t, spec.PlanUnknown, operate(t, a, spec.Plan, spec.PlanRequest{}).Verdict)
			broken.Store(false)
			bubble.Sleep(20 * time.Minute) // the longest penalty of a worker
			a.awaitSamples(t, sound)
		})
	}
}
