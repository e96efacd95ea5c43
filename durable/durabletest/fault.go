package durabletest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// what can go wrong at a moment.
type mishap int

const (
	crashBefore  mishap = iota // the process ends before an entity's changes are durable
	crashAfter                 // and when they just are, but nothing has left
	lost                       // a message or an answer is lost
	doubled                    // a message arrives twice
	outage                     // the process ends after a commit, and stays down for long
	olderRelease               // a Send, an alarm or an answer reaches a release that does not know it
	mishaps
)

func (m mishap) String() string {
	return [...]string{
		"crash before it is kept", "crash once it is kept", "lost", "doubled", "long outage", "older release",
	}[m]
}

// fault is one that happens, at the moment with a number.
type fault struct {
	on    bool
	what  mishap
	at    int // from 1 on; 0: none happens
	count [mishaps]int

	asking   bool // the story waits for an answer, and would have to retry
	outdated bool // entities run the older release
}

// happens says that a mishap happens now.
func (s *System) happens(what mishap) bool {
	if !s.fault.on {
		return false
	}
	s.fault.count[what]++
	return s.fault.what == what && s.fault.count[what] == s.fault.at
}

var errUnknown = errors.New("nobody has answered: it may have been done")

// crashIf unwinds everything that is at work, if a mishap happens now.
func (s *System) crashIf(when mishap) {
	if !s.happens(when) {
		return
	}
	if when == outage {
		s.now = s.now.Add(s.longOutage())
	}
	panic(keeper.Crash{})
}

// longOutage lasts a month, or half the time to the next alarm. An alarm that rings early in a story is no fault of
// delivery, and would change what the story can expect.
func (s *System) longOutage() time.Duration {
	d := 30 * 24 * time.Hour
	for _, c := range s.cells { // unordered: finds the minimum
		if !c.alarm.IsZero() {
			d = min(d, max(c.alarm.Sub(s.now)/2, 0))
		}
	}
	return d
}

// EveryFault runs a story once for each fault at each moment. The story sends commands, calls Settle, and checks what
// must be true then, whatever has gone wrong. The faults are:
//
//   - the process crashes before or after a commit;
//   - a message or an answer is lost, or a message arrives twice;
//   - the process stays down for 30 days, or half the time to the next alarm (use Away to pass an alarm);
//   - a Send, an alarm or an answer reaches an older release of the program, which does not know its command.
//
// What the story asks it asks as a careful client does: with a key, and again until there is an answer. A Tell may be
// lost, as always.
func EveryFault(t *testing.T, kinds []sharding.Kind, story func(t *testing.T, s *System)) {
	t.Helper()
	var moments [mishaps]int
	t.Run("nothing goes wrong", func(t *testing.T) { moments = tell(t, kinds, fault{on: true}, story) })
	if t.Failed() {
		return
	}
	for what := range mishaps {
		for at := 1; at <= moments[what]; at++ {
			t.Run(fmt.Sprintf("%s, moment %d", what, at), func(t *testing.T) {
				tell(t, kinds, fault{on: true, what: what, at: at}, story)
			})
		}
	}
}

func tell(t *testing.T, kinds []sharding.Kind, f fault, story func(t *testing.T, s *System)) [mishaps]int {
	s := New(t, kinds...)
	s.fault = f
	story(t, s)
	return s.fault.count
}

// persist asks again until somebody answers, each time under the same key.
func (s *System) persist(ctx context.Context, t sharding.TypeName, id string, payload []byte) ([]byte, error) {
	if _, seq := sharding.CommandOf(ctx); seq == 0 {
		s.keys++
		ctx = durable.WithKey(ctx, fmt.Sprint("story ", s.keys))
	}
	for {
		reply, err := s.attempt(ctx, t, id, payload)
		if !errors.Is(err, errUnknown) {
			s.fault.asking = false
			return reply, err
		}
		s.Advance(time.Second)
	}
}

func (s *System) attempt(
	ctx context.Context,
	t sharding.TypeName,
	id string,
	payload []byte,
) (reply []byte, err error) {
	answered := false
	s.survive(func() {
		s.outermost(func() {
			s.fault.asking = true
			reply, err = s.ask(ctx, t, id, payload)
			answered = err != nil || !s.happens(lost)
			s.fault.asking = !answered
		})
	})
	if s.fault.asking = !answered; !answered {
		return nil, errUnknown
	}
	return reply, err
}

// survive does something, and restarts the system if it crashes meanwhile.
func (s *System) survive(do func()) {
	depth := s.depth
	defer func() {
		switch p := recover(); p.(type) {
		case nil:
		case keeper.Crash:
			s.depth = depth
			s.Restart()
		default:
			panic(p)
		}
	}()
	do()
}
