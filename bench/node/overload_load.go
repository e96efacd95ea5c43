package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/sharding"
)

// callDeadline counts from the time when a call is due, so a generator that falls behind hides no waiting.
const callDeadline = 2 * time.Second

// errUnsent is the result of a call that the generator could not send.
var errUnsent = errors.New("not sent")

// callFunc makes the nth call of a load.
type callFunc func(ctx context.Context, n int) error

// tally counts the calls of one second. Replies count when they arrive, and everything else when the call was due.
type tally struct {
	due, ended, sent, inTime, refused int
	replies                           int           // that were in time
	lag                               time.Duration // the longest delay of a call's start
}

func (t tally) inTimeShare() float64 { return float64(t.inTime) / float64(max(t.due, 1)) }

// openLoop starts calls on a schedule, however many are in flight.
type openLoop struct {
	call    callFunc
	began   time.Time
	idle    chan scheduled // to goroutines that have finished a call; their stacks have grown already
	workers sync.WaitGroup
	n       int

	mu      sync.Mutex
	seconds []tally
}

type scheduled struct {
	n   int
	due time.Duration // since began
}

func newOpenLoop(began time.Time, call callFunc) *openLoop {
	return &openLoop{call: call, began: began, idle: make(chan scheduled)}
}

// offer starts rate calls a second, from one second of the schedule up to another.
func (l *openLoop) offer(rate float64, from, to int) {
	for i := 0; ; i++ {
		due := time.Duration((float64(from) + float64(i)/rate) * float64(time.Second))
		if due >= time.Duration(to)*time.Second {
			return
		}
		if wait := due - time.Since(l.began); wait > 0 {
			time.Sleep(max(wait, time.Millisecond))
		}
		l.mu.Lock()
		l.at(due).due++
		l.mu.Unlock()
		l.n++
		next := scheduled{l.n, due}
		select {
		case l.idle <- next:
		default:
			l.workers.Go(func() {
				for more := true; more; next, more = <-l.idle {
					l.perform(next)
				}
			})
		}
	}
}

func (l *openLoop) perform(s scheduled) {
	lag, err := time.Since(l.began)-s.due, errUnsent
	if lag < callDeadline {
		ctx, cancel := context.WithDeadline(context.Background(), l.began.Add(s.due+callDeadline))
		err = l.call(ctx, s.n)
		cancel()
	}
	now := time.Since(l.began)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !errors.Is(err, errUnsent) {
		l.at(s.due+lag).sent++ // when it really started
	}
	switch {
	case err == nil && now <= s.due+callDeadline:
		l.at(now).replies++
		l.at(s.due).inTime++
	case errors.Is(err, sharding.ErrUnavailable), errors.Is(err, sharding.ErrOverloaded):
		l.at(s.due).refused++
	}
	t := l.at(s.due)
	t.ended++
	t.lag = max(t.lag, lag)
}

// at needs l.mu.
func (l *openLoop) at(d time.Duration) *tally {
	second := int(d / time.Second)
	for len(l.seconds) <= second {
		l.seconds = append(l.seconds, tally{})
	}
	return &l.seconds[second]
}

// finish waits for the calls in flight.
func (l *openLoop) finish() {
	close(l.idle)
	l.workers.Wait()
}

func (l *openLoop) sum(from, to int) (sum tally) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range l.seconds[min(from, len(l.seconds)):min(to, len(l.seconds))] {
		sum = tally{
			sum.due + t.due, sum.ended + t.ended, sum.sent + t.sent, sum.inTime + t.inTime, sum.refused + t.refused,
			sum.replies + t.replies, max(sum.lag, t.lag),
		}
	}
	return sum
}

// maxRecovery is how many seconds a system gets to return to normal service.
const maxRecovery = 15

// untilNormal offers a rate from a second on, until 99 % of the calls of each of two seconds in a row are answered in
// time. It returns how many seconds passed before those two, or maxRecovery.
func (l *openLoop) untilNormal(rate float64, from int) int {
	normal := func(second int) bool { return l.sum(second, second+1).inTimeShare() >= 0.99 }
	first := from
	for now := from; first < from+maxRecovery && now < from+2*maxRecovery; now++ {
		l.offer(rate, now, now+1)
		for ; first < now; first++ {
			if normal(first) && normal(first+1) {
				return min(first-from, maxRecovery)
			}
			if t := l.sum(first, first+2); t.ended < t.due {
				break
			}
		}
	}
	return maxRecovery
}

// closedLoop returns the replies a second of callers that each wait for one reply before the next call, and the
// errors of failed calls. The first third of the time is not measured.
func closedLoop(call callFunc, callers int, span time.Duration) (rate float64, failures []error) {
	var n, replies atomic.Int64
	var failing sync.Mutex
	var done atomic.Bool
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for !done.Load() {
				ctx, cancel := context.WithTimeout(context.Background(), patient/2)
				err := call(ctx, int(n.Add(1)))
				if err == nil {
					replies.Add(1)
				} else {
					failing.Lock()
					failures = append(failures, err)
					failing.Unlock()
					time.Sleep(10 * time.Millisecond)
				}
				cancel()
			}
		})
	}
	time.Sleep(span / 3)
	began, before := time.Now(), replies.Load()
	time.Sleep(span - span/3)
	rate = float64(replies.Load()-before) / time.Since(began).Seconds()
	done.Store(true)
	all.Wait()
	return rate, failures
}
