//go:build !race

package entity

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/entity/builtin"
	"github.com/droverhq/drover/internal/entity/durablehost"
	"github.com/droverhq/drover/internal/protocol"
	servicebatcher "github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/internal/storage/journal"
)

// timedCode is the code of a service behind a real batcher. A turn takes as many milliseconds as its message says. The
// command "do" takes none, and returns its message as the outcome.
type timedCode struct {
	computes  bool // turns take the processor one at a time; otherwise the entities of a call wait together
	calls     int  // service.calls; 0: the default
	processor chan struct{}
	threads   int          // if set, the entities of a call run together, on so many threads
	alarms    atomic.Int64 // that have run
}

func (c *timedCode) Call(ctx context.Context, body []byte) ([]byte, error) {
	var r contract.Request
	if err := json.Unmarshal(body, &r); err != nil || r.Op == contract.OpDescribe {
		return []byte(`{"v":1,"name":"timed","version":1}`), err
	}
	var results contract.Results
	var longest time.Duration
	var threads sync.WaitGroup
	alarms := 0
	for _, e := range r.Entities {
		result := &contract.Result{Version: 1, State: []byte("0")}
		var cost time.Duration
		for _, turn := range e.Turns {
			o := contract.Outcome{Reply: []byte("0")}
			if turn.Command == "do" {
				_ = json.Unmarshal(turn.Message, &o)
			} else if turn.Alarm != "" {
				alarms++
			}
			ms, _ := strconv.Atoi(string(turn.Message))
			cost += time.Duration(ms) * time.Millisecond
			result.Turns = append(result.Turns, o)
		}
		results.Entities = append(results.Entities, result)
		if c.threads > 0 {
			threads.Go(func() {
				<-time.After(rand.N(time.Millisecond)) // so that calls interleave
				c.processor <- struct{}{}
				<-time.After(cost)
				<-c.processor
			})
			continue
		}
		if !c.computes {
			longest = max(longest, cost)
			continue
		}
		c.processor <- struct{}{}
		<-time.After(cost)
		<-c.processor
	}
	threads.Wait()
	select {
	case <-time.After(longest):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	c.alarms.Add(int64(alarms))
	return json.Marshal(results)
}

func timedTest(t *testing.T, code *timedCode, test func(*testing.T, *shop)) {
	synctest.Test(t, func(t *testing.T) {
		code.processor = make(chan struct{}, max(code.threads, 1))
		b := servicebatcher.New(servicebatcher.Config{Type: "t", Calls: code.calls})
		b.Activate(servicebatcher.Target{Turns: code})
		_, err := b.Describe(t.Context())
		require.NoError(t, err)
		s := newShopWith(t, builtin.Service(contract.KindHTTP, 0), b, &disk{Memory: journal.NewMemory()}, 1, Habits{})
		s.replyToRefusals()
		if code.calls > 0 {
			s.cfg.ServiceCalls = code.calls
			s.group = s.newGroup()
			s.hosts = durablehost.NewType(s.hostConfig())
		}
		t.Cleanup(func() { b.Close(); <-time.After(time.Minute) })
		test(t, s)
	})
}

// stream is the asks of one kind of caller.
type stream struct {
	timeout time.Duration // default 2 s
	unknown atomic.Int64  // asks without any reply in that time
	rate    int
	next    func(n int) (id string, ms int)

	offered   int
	latencies []time.Duration // of the replies in time
}

func (c *stream) share() float64 { return float64(len(c.latencies)) / float64(c.offered) }

func (c *stream) String() string {
	slices.Sort(c.latencies)
	if len(c.latencies) == 0 {
		return fmt.Sprint("none of ", c.offered)
	}
	return fmt.Sprint(len(c.latencies), " of ", c.offered, ", median ", c.latencies[len(c.latencies)/2])
}

func spread(rate, ms int) *stream {
	return &stream{rate: rate, next: func(n int) (string, int) { return fmt.Sprint("c", n%2000), ms }}
}

// offer runs streams for a time, and counts the asks of its second half.
func (s *shop) offer(d time.Duration, streams ...*stream) {
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, c := range streams {
		c.offered, c.latencies = 0, nil
		wg.Go(func() {
			timeout := cmp.Or(c.timeout, 2*time.Second)
			all := int(d.Seconds()) * c.rate
			for n := range all {
				id, ms := c.next(n)
				began, answer := time.Now(), s.askWithin(id, "work", ms, timeout-timeout/16)
				if n >= all/2 {
					c.offered++
					wg.Go(func() {
						select {
						case r := <-answer:
							mu.Lock()
							defer mu.Unlock()
							if r.Status == protocol.StatusOK {
								c.latencies = append(c.latencies, time.Since(began))
							}
						case <-time.After(timeout):
							c.unknown.Add(1)
						}
					})
				}
				<-time.After(time.Second / time.Duration(c.rate))
			}
		})
	}
	s.pass(d)
	wg.Wait()
}

// setAlarms gives n entities an alarm that is due in a second, and takes ms.
func (s *shop) setAlarms(n, ms int) {
	outcome := fmt.Sprintf(`{"reply":0,"alarms":{"ring":{"at":%d,"message":%d}}}`,
		time.Now().Add(time.Second).UnixMilli(), ms)
	for i := range n {
		s.is(s.ask(fmt.Sprint("a", i), "do", outcome, 0), "0")
	}
}

func TestDueAlarmsLeaveRoomForCallers(t *testing.T) {
	code := &timedCode{computes: true}
	timedTest(t, code, func(t *testing.T, s *shop) {
		s.setAlarms(1500, 10)
		callers := spread(20, 10)
		s.offer(8*time.Second, callers)
		assert.Greater(t, callers.share(), 0.99, "%v", callers)
		s.pass(12 * time.Second)
		assert.EqualValues(t, 1500, code.alarms.Load())
	})
}

func TestHangingAlarmsLeaveRoomForCallers(t *testing.T) {
	for _, alarms := range []int{3, 300} {
		t.Run(strconv.Itoa(alarms), func(t *testing.T) {
			timedTest(t, &timedCode{}, func(t *testing.T, s *shop) {
				s.setAlarms(alarms, 1e6)
				for range 3 {
					callers := spread(200, 10)
					s.offer(6*time.Second, callers)
					assert.Greater(t, callers.share(), 0.99, "%v", callers)
				}
			})
		})
	}
}

func TestHotEntitiesLeaveRoomForOthers(t *testing.T) {
	for _, c := range []struct {
		name         string
		code         *timedCode
		entities, ms int
		rate         int
	}{
		{"4 that compute", &timedCode{computes: true}, 4, 10, 300},
		{"16 that compute", &timedCode{computes: true}, 16, 10, 300},
		{"4 that wait, with more calls", &timedCode{calls: 32}, 4, 50, 300},
		{"16 that wait, with more calls", &timedCode{calls: 32}, 16, 100, 300},
		{"one that computes 100 times as long", &timedCode{computes: true}, 1, 200, 10},
		{"one that waits 100 times as long", &timedCode{}, 1, 200, 10},
		{"4 that wait 100 times as long, with more calls", &timedCode{calls: 32}, 4, 200, 40},
	} {
		t.Run(c.name, func(t *testing.T) {
			timedTest(t, c.code, func(t *testing.T, s *shop) {
				next := func(n int) (string, int) { return fmt.Sprint("h", n%c.entities), c.ms }
				hot := &stream{rate: c.rate, next: next}
				others := spread(50, 2)
				s.offer(12*time.Second, hot, others)
				assert.Greater(t, others.share(), 0.99, "%v", others)
			})
		})
	}
}

// The database of a service becomes slower, up to just the latency that the limit has aimed for until then.
func TestServiceThatBeginsToWaitIsNotOverloaded(t *testing.T) {
	for _, ms := range []int{46, 49} {
		timedTest(t, &timedCode{}, func(t *testing.T, s *shop) {
			s.offer(time.Second, spread(100, 1))
			callers := spread(300, ms)
			s.offer(16*time.Second, callers)
			assert.Greater(t, callers.share(), 0.9, "%d ms: %v", ms, callers)
		})
	}
}

// On average, 15 turns wait at a time.
func TestSlowTurnsAmongFastOnesWithEnoughCalls(t *testing.T) {
	timedTest(t, &timedCode{calls: 32}, func(t *testing.T, s *shop) {
		random := rand.New(rand.NewPCG(1, 0))
		callers := &stream{rate: 300, next: func(n int) (string, int) {
			if random.IntN(10) == 0 {
				return strconv.Itoa(n), 500
			}
			return strconv.Itoa(n), 1
		}}
		s.offer(10*time.Second, callers)
		assert.Greater(t, callers.share(), 0.99, "%v", callers)
	})
}

func TestTypeRecoversFromCommandsThatHang(t *testing.T) {
	timedTest(t, &timedCode{}, func(t *testing.T, s *shop) {
		s.offer(2*time.Second, spread(200, 1e6))
		s.pass(time.Minute)
		assert.Zero(t, s.AdmissionStats().Service.Held)
		callers := spread(200, 10)
		s.offer(2*time.Second, callers)
		assert.Greater(t, callers.share(), 0.99, "%v", callers)
	})
}

// A call that times out is repeated turn by turn, but not for callers who have left.
func TestTypeRecoversFromHangingCommandsAmongOthers(t *testing.T) {
	timedTest(t, &timedCode{}, func(t *testing.T, s *shop) {
		hanging := &stream{rate: 100, next: func(n int) (string, int) { return fmt.Sprint("h", n), 1e6 }}
		s.offer(time.Second, spread(200, 10))
		s.offer(2*time.Second, spread(200, 10), hanging)
		callers := spread(200, 10)
		s.offer(16*time.Second, callers)
		assert.Greater(t, callers.share(), 0.99, "%v", callers)
	})
}

func TestSlowTurnsAmongFastOnes(t *testing.T) {
	timedTest(t, &timedCode{}, func(t *testing.T, s *shop) {
		random := rand.New(rand.NewPCG(1, 0))
		callers := &stream{rate: 300, next: func(n int) (string, int) {
			return strconv.Itoa(n), []int{200, 1}[min(random.IntN(10), 1)]
		}}
		s.offer(20*time.Second, callers)
		assert.Greater(t, callers.share(), 0.99, "%v", callers)
	})
}

func TestServiceWithAFewThreadsAtTenTimesItsCapacity(t *testing.T) {
	for _, ms := range []int{40, 100} {
		timedTest(t, &timedCode{threads: 4}, func(t *testing.T, s *shop) {
			s.offer(2*time.Second, spread(10, ms))
			callers := spread(10*4000/ms, ms)
			callers.timeout = 4 * time.Second
			s.offer(16*time.Second, callers)
			assert.Greater(t, callers.share(), 0.065, "%d ms: %v; a tenth would be all", ms, callers)
			assert.Less(t, int(callers.unknown.Load()), len(callers.latencies)/10, "%d ms: %v", ms, callers)
		})
	}
}

// Cheap commands have raised the limit far above what fits for the expensive ones.
func TestExpensiveBatchAfterCheapCommands(t *testing.T) {
	timedTest(t, &timedCode{threads: 4}, func(t *testing.T, s *shop) {
		burst := func(n int, command string, ms int) (replies int) {
			var answers []chan protocol.Reply
			for i := range n {
				answers = append(answers, s.askWithin(strconv.Itoa(i), command, ms, 10*time.Second))
			}
			for _, answer := range answers {
				if r := <-answer; r.Status == protocol.StatusOK {
					replies++
				}
			}
			return replies
		}
		burst(3000, "look", 0)
		began := time.Now()
		assert.Greater(t, burst(3000, "work", 40), 800, "of the 1 000 that fit")
		assert.Less(t, time.Since(began), 13*time.Second)
		callers := spread(50, 40)
		s.offer(4*time.Second, callers)
		assert.Greater(t, callers.share(), 0.99, "%v", callers)
	})
}

func TestHangingAlarmsDelayNoOtherAlarms(t *testing.T) {
	code := &timedCode{}
	timedTest(t, code, func(t *testing.T, s *shop) {
		s.setAlarms(100, 1e6)
		for i := range 40 {
			at := time.Now().Add(2*time.Second + time.Duration(i)*time.Second/2).UnixMilli()
			outcome := fmt.Sprintf(`{"reply":0,"alarms":{"ring":{"at":%d,"message":1}}}`, at)
			s.is(s.ask(fmt.Sprint("h", i), "do", outcome, 0), "0")
		}
		s.pass(45 * time.Second)
		assert.EqualValues(t, 40, code.alarms.Load())
		s.pass(15 * time.Second)
		_, entities := s.StuckWork()
		assert.Equal(t, 100, entities)
	})
}

func TestBulkLoadLeavesRoomForOthers(t *testing.T) {
	for name, separator := range map[string]string{"by shard key": ":", "by batch": ""} {
		t.Run(name, func(t *testing.T) {
			timedTest(t, &timedCode{computes: true}, func(t *testing.T, s *shop) {
				s.cfg.KeySeparator = separator
				others := &stream{rate: 10, next: func(n int) (string, int) { return fmt.Sprint(n%50, ":", n), 10 }}
				s.offer(2*time.Second, others)
				single := s.asks
				if separator == "" {
					s.asks = uint64(queue.NewBatch())
				}
				var bulk []chan protocol.Reply
				for i := range 2000 {
					bulk = append(bulk, s.askWithin(fmt.Sprint("bulk:", i), "work", 10, time.Minute))
				}
				if separator == "" {
					s.asks = single
				}
				s.offer(12*time.Second, others)
				assert.Greater(t, others.share(), 0.99, "%v", others)
				for _, answer := range bulk {
					assert.Equal(t, protocol.StatusOK, (<-answer).Status)
				}
			})
		})
	}
}

func TestBurstOfSlowCommandsAfterAQuietTime(t *testing.T) {
	for _, ms := range []int{500, 2000} {
		timedTest(t, &timedCode{}, func(t *testing.T, s *shop) {
			s.offer(10*time.Second, &stream{rate: 1, timeout: 5 * time.Second, next: spread(1, ms).next})
			var answers []chan protocol.Reply
			began := time.Now()
			for i := range 300 {
				answers = append(answers, s.askWithin(strconv.Itoa(i), "work", ms, 5*time.Second))
			}
			for _, answer := range answers {
				require.Equal(t, protocol.StatusOK, (<-answer).Status, "%d ms", ms)
			}
			assert.Less(t, time.Since(began), 5*time.Second, "%d ms", ms)
		})
	}
}
