package entity

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// debt is paid by an effect.
type debt struct{ Receipt string }

// payments notes the tries of that effect.
type payments struct {
	mu     sync.Mutex
	keys   []string
	atWork int
	most   int // at the same time
	do     func(context.Context) error
}

func (p *payments) pay(ctx context.Context, key string, _ int) (string, error) {
	p.mu.Lock()
	p.keys = append(p.keys, key)
	p.atWork++
	p.most = max(p.most, p.atWork)
	p.mu.Unlock()
	err := p.do(ctx)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.atWork--
	return "thanks", err
}

func (p *payments) tries() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.keys)
}

func (p *payments) kind(o durable.Options[debt]) sharding.Kind {
	pay := durable.Effect[int, string]{Name: "pay"}
	paid := durable.Command[debt, durable.Result[string], durable.None]{Name: "paid"}
	receipt := durable.Event[debt, string]{Name: "receipt"}
	return durable.New("debt", o,
		durable.Apply(receipt, func(d *debt, r string) { d.Receipt = r }),
		durable.On(durable.Command[debt, int, durable.None]{Name: "settle"},
			func(_ *debt, t *durable.Turn, cents int) (durable.None, error) {
				pay.Start(t, cents, paid)
				return durable.None{}, nil
			}),
		durable.On(durable.Command[debt, int, durable.None]{Name: "tip"},
			func(_ *debt, t *durable.Turn, cents int) (durable.None, error) {
				pay.Start(t, cents, nil)
				return durable.None{}, nil
			}),
		durable.On(durable.Command[debt, string, durable.None]{Name: "blame"},
			func(_ *debt, t *durable.Turn, id string) (durable.None, error) {
				fail := durable.Command[debt, bool, durable.None]{Name: "fail"}
				fail.Send(t, durable.Type[debt]("t").Ref(id), false, nil)
				return durable.None{}, nil
			}),
		durable.On(paid, func(_ *debt, t *durable.Turn, r durable.Result[string]) (durable.None, error) {
			receipt.Emit(t, r.Value)
			return durable.None{}, nil
		}),
		durable.On(durable.Command[debt, bool, durable.None]{Name: "fail"},
			func(_ *debt, t *durable.Turn, panics bool) (durable.None, error) {
				receipt.Emit(t, "none") // so that the entity has to be made anew
				if panics {
					panic("at the disco")
				}
				return durable.None{}, errors.New("failed")
			}),
		durable.Read(durable.Command[debt, durable.None, string]{Name: "show"},
			func(d *debt, _ *durable.Turn, _ durable.None) (string, error) { return d.Receipt, nil }),
		durable.Outside[debt](pay, p.pay),
	)
}

// A try of an effect that does not return has its context ended, and is made again with the same key.
func TestEffectIsTriedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		o    durable.Options[debt]
		want time.Duration
	}{
		"by default": {want: time.Minute},
		"as set":     {o: durable.Options[debt]{EffectTimeout: time.Second}, want: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &payments{}
				var took time.Duration
				p.do = func(ctx context.Context) error {
					if p.tries() > 1 {
						return nil
					}
					began := time.Now()
					select {
					case <-ctx.Done():
					case <-time.After(time.Hour):
					}
					took = time.Since(began)
					return ctx.Err()
				}
				s := newShopOf(t, p.kind(c.o), &disk{Memory: journal.NewMemory()}, 1)
				s.want(s.ask("a", "settle", 5, 0), protocol.StatusOK, "")
				s.pass(2 * c.want)
				s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "thanks")
				assert.Equal(t, c.want, took)
				require.Len(t, p.keys, 2)
				assert.Equal(t, p.keys[0], p.keys[1])
			})
		})
	}
}

// An effect that ignores its context is not started beside itself: not when its time is over, nor when its entity is
// made anew, nor when its shard has left the node and is back.
func TestEffectIsNeverBesideItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := make(chan struct{})
		p := &payments{do: func(context.Context) error { <-end; return nil }}
		s := newShopOf(t, p.kind(durable.Options[debt]{}), &disk{Memory: journal.NewMemory()}, 1)
		s.want(s.ask("a", "settle", 5, 0), protocol.StatusOK, "")
		s.pass(5 * time.Minute)
		assert.Equal(t, 1, p.tries(), "its time is over")
		look := func() { // the entity is made anew for that, and sees what it has to do
			s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, `""`)
			s.pass(time.Minute)
		}
		s.want(s.ask("a", "fail", false, 0), protocol.StatusFailed, "failed")
		look()
		assert.Equal(t, 1, p.tries(), "a command has failed")
		for range 2 {
			s.want(s.ask("a", "fail", true, 0), protocol.StatusFailed, "panicked")
			s.pass(time.Minute)
			look()
			assert.Equal(t, 1, p.tries(), "a command has panicked")
		}
		s.restart()
		s.pass(time.Minute)
		assert.Equal(t, 1, p.tries(), "the shard was away")

		close(end)
		s.pass(time.Minute)
		s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "thanks")
		assert.Equal(t, 1, p.most)
		assert.Equal(t, 2, p.tries(), "nobody has heard the end of the first")
		s.pass(time.Hour)
		assert.Zero(t, s.Live(), "it waits for nothing more")
		assert.Zero(t, field(s.hosts, "effects").FieldByName("current").Len())
	})
}

// Commands that fail do not repeat a running effect. The entity hears its end once, and leaves memory then.
func TestEndOfAnEffect(t *testing.T) {
	for name, failures := range map[string][]bool{ // true: the command panics
		"after a failure":           {false, false},
		"after a panic":             {true},
		"after a panic and failure": {true, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				end := make(chan struct{})
				p := &payments{do: func(context.Context) error { <-end; return nil }}
				s := newShopOf(t, p.kind(durable.Options[debt]{}), &disk{Memory: journal.NewMemory()}, 1)
				s.want(s.ask("a", "settle", 5, 0), protocol.StatusOK, "")
				for _, panics := range failures {
					s.want(s.ask("a", "fail", panics, 0), protocol.StatusFailed, "")
					s.pass(time.Minute)
					s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, `""`)
					s.pass(time.Minute)
				}
				s.pass(time.Hour)
				assert.EqualValues(t, 1, s.Live(), "it waits for the end")
				close(end)
				s.pass(time.Minute)
				s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "thanks")
				assert.Equal(t, 1, p.tries())
				s.pass(time.Hour)
				assert.Zero(t, s.Live())
			})
		})
	}
}
