package main

import (
	"errors"
	"fmt"
	"time"
)

// boardSide is one way to store boards. The methods that start a system return it without boards, and prepared adds
// those.
type boardSide struct {
	name   string
	deltas bool          // whether changes form a chain of deltas
	target map[int]bound // of its rate relative to etcd's, by the bytes of a board

	fill    func(id string, cards map[string]card) error // adds cards; nil if a call needs none
	call    func(b *boardSide, caller, board int) error
	cpu     func() time.Duration // of its servers and services so far
	healthy func() error

	ids   []string // of the boards
	cards int      // of each board
	calls int64    // in the measured rounds
}

func (b *boardSide) String() string              { return b.name }
func (b *boardSide) ask(caller, board int) error { return b.call(b, caller, board) }
func (b *boardSide) tell(int) error              { return errors.ErrUnsupported }
func (b *boardSide) handled() (int64, error)     { return 0, errors.ErrUnsupported }

// prepared returns a copy of the side with new boards. Their chains of deltas have evenly spread lengths, so that even
// a short turn has its share of rewrites.
func (b *boardSide) prepared(boards, cards int) (*boardSide, error) {
	const cardsPerFill = 2500
	side := *b
	side.cards = cards
	for i := range boards {
		side.ids = append(side.ids, fmt.Sprintf("%x-%d-%d", b.name, cards, i))
	}
	chain := 0
	if b.deltas {
		chain = min(255, cards*cardBytes/256)
	}
	setup := boardSide{call: func(_ *boardSide, caller, board int) (err error) {
		for from := 0; from < cards && b.fill != nil && err == nil; from += cardsPerFill {
			err = b.fill(side.ids[board], newCards(from, min(from+cardsPerFill, cards)))
		}
		for n := 0; n <= chain*board/boards && err == nil; n++ {
			err = side.ask(caller, board)
		}
		return err
	}}
	if err := (load{Entities: boards, Callers: 8}).wake(&setup); err != nil {
		return nil, fmt.Errorf("prepare %s: %w", b, err)
	}
	return &side, nil
}

// take measures a turn, and repeats it if a replica is missing at its end.
func (b *boardSide) take(l load, round int) (turn, error) {
	const attempts = 3
	for attempt := 1; ; attempt++ {
		if err := await(0, b.healthy); err != nil {
			return turn{}, err
		}
		before := b.cpu()
		f, err := l.asks(b)
		if err != nil {
			return turn{}, err
		}
		cpu := µs(b.cpuWhenIdle()-before) / float64(f.Messages)
		err = b.healthy()
		if err != nil && attempt < attempts {
			continue
		}
		if round > 0 {
			b.calls += f.Messages
		}
		return turn{rate: float64(f.Messages) / f.Took.Seconds(), hostCPU: cpu}, err
	}
}

// cpuWhenIdle waits up to a second for background work, so that a compaction counts for the side that caused it.
func (b *boardSide) cpuWhenIdle() time.Duration {
	const span = 40 * time.Millisecond
	now := b.cpu()
	for range time.Second / span {
		time.Sleep(span)
		before := now
		now = b.cpu()
		if now-before < span/4 {
			break
		}
	}
	return now
}
