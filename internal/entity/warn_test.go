package entity

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
)

// pad takes what a log says.
type pad struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (p *pad) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.b.Write(b)
}

// lines gives what was said since the last call, without the times.
func (p *pad) lines() (out []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for line := range strings.Lines(p.b.String()) {
		_, line, _ = strings.Cut(line, " ")
		out = append(out, strings.TrimSpace(line))
	}
	p.b.Reset()
	return out
}

func newLoudShop(t *testing.T, p *payments) (*shop, *pad) {
	s, said := newShopOf(t, p.kind(durable.Options[debt]{}), &disk{Memory: journal.NewMemory()}, 1), &pad{}
	s.setLogger(slog.New(slog.NewTextHandler(said, nil)))
	return s, said
}

// An operator sees what entities do by themselves and fail with: one line a minute for each effect or command.
func TestFailuresAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, said := newLoudShop(t, &payments{do: func(context.Context) error { return errors.New("no line") }})
		for i := range 3 {
			s.want(s.ask(fmt.Sprint(i), "settle", 5, 0), protocol.StatusOK, "")
			synctest.Wait()
		}
		assert.Equal(t, []string{`level=WARN msg="an effect has failed, and is tried again" type=t shard=0 entity=0 ` +
			`name=pay again_in=100ms tries=1 error="no line" repeated=0`}, said.lines())
		s.pass(50 * time.Second)
		assert.Empty(t, said.lines())
		s.pass(time.Minute)
		if lines := said.lines(); assert.Len(t, lines, 1) {
			assert.Regexp(t, `name=pay again_in=\S+ tries=1\d error="no line" repeated=2\d`, lines[0])
		}
		s.want(s.ask("a", "blame", `"b"`, 0), protocol.StatusOK, "")
		synctest.Wait()
		assert.Equal(t, []string{`level=WARN msg="a command to another entity has failed, and is tried again" ` +
			`type=t shard=0 entity=a name=fail to=t/b again_in=100ms tries=1 error=failed repeated=0`}, said.lines())
	})
}

// A refusal is an answer. If nobody takes it, the log has it.
func TestRefusalsThatNobodyTakesAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, said := newLoudShop(t, &payments{do: func(context.Context) error {
			return &durable.Error{Code: "poor", Text: "the card has no money"}
		}})
		s.want(s.ask("a", "settle", 5, 0), protocol.StatusOK, "")
		synctest.Wait()
		assert.Empty(t, said.lines())
		s.want(s.ask("a", "tip", 5, 0), protocol.StatusOK, "")
		synctest.Wait()
		assert.Equal(t, []string{`level=WARN msg="an effect was refused, and is not retried" type=t shard=0 entity=a ` +
			`name=pay tries=1 error="the card has no money" repeated=0`}, said.lines())
	})
}

// An effect that ignores its context is named, since its entity waits for it.
func TestEndlessEffectsAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := make(chan struct{})
		s, said := newLoudShop(t, &payments{do: func(context.Context) error { <-end; return nil }})
		s.want(s.ask("a", "settle", 5, 0), protocol.StatusOK, "")
		s.pass(time.Minute)
		assert.Empty(t, said.lines())
		s.pass(time.Hour)
		assert.Equal(t, []string{`level=WARN msg="an effect ignores the cancellation of its context; it is retried ` +
			`only after it returns" type=t shard=0 entity=a name=pay after=1m0s repeated=0`}, said.lines())
		close(end)
		s.pass(time.Second)
		s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "thanks")
	})
}

// A field that is hidden from JSON is not stored either, which the log says at the start.
func TestWarningOfAFieldThatIsNotStored(t *testing.T) {
	type user struct {
		Name     string
		Password string `json:"-"`
	}
	var log strings.Builder
	pool := NewPool()
	defer pool.Close()
	New(Config{Pool: pool, Type: "users", Now: sys.Now, Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Kind: durable.New("user", durable.Options[user]{}, durable.On(durable.Command[user, int, int]{Name: "n"},
			func(*user, *durable.Turn, int) (int, error) { return 0, nil }))})
	assert.Regexp(t, "level=WARN.*Password.*type=users", log.String())
}
