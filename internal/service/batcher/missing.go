package batcher

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// During a rolling deployment, some replicas lack an effect that others have, and such a call uses up no attempt. If
// the effect was removed, no replica has it. That is assumed once many calls in a row have missed it for some time.
const (
	missingFor   = 10 * time.Second
	missingCalls = 64              // each on a new connection, so that they reach many replicas
	forgetMisses = 5 * time.Minute // longer than the backoff of an effect
)

// misses has the effects that the latest calls have not found, by name.
type misses struct {
	mu     sync.Mutex
	byName map[string]miss
}

type miss struct {
	first, last time.Time
	calls       int
}

func (m *misses) add(name string) miss {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.byName, func(_ string, o miss) bool { return time.Since(o.last) > forgetMisses })
	if m.byName == nil {
		m.byName = map[string]miss{}
	}
	o := m.byName[name]
	if o.last = time.Now(); o.calls == 0 {
		o.first = o.last
	}
	o.calls++
	m.byName[name] = o
	return o
}

func (m *misses) clear(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.byName, name)
}

// callEffect sends an attempt. Its error is no contract.NotRunError if the attempts are limited and no replica has
// the effect.
func (rel *release) callEffect(ctx context.Context, name string, request []byte) ([]byte, error) {
	for {
		body, err := rel.target.Effects.Call(ctx, request)
		notRun, isNotRun := errors.AsType[contract.NotRunError](err)
		if !isNotRun {
			rel.misses.clear(name)
			return body, err
		}
		var status interface{ UnknownEffect() bool }
		attempt := contract.AttemptOf(ctx)
		if !attempt.Limited || !errors.As(err, &status) || !status.UnknownEffect() {
			return nil, err
		}
		switch m := rel.misses.add(name); {
		case time.Since(m.first) < missingFor:
			return nil, err
		case m.calls >= missingCalls:
			return nil, notRun.Unwrap()
		case attempt.Expired():
			return nil, err
		}
	}
}
