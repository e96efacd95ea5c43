package deploy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/batcher"
	"github.com/droverhq/drover/sharding"
)

const leaseTTL = 10 * time.Second

// surroundings is the leader and the module store of one host. Module N takes N seconds to fetch, and replies N.
type surroundings struct {
	Cluster
	Modules
	host *Host

	mu    sync.Mutex
	reply readReply
	cut   bool
}

func (*surroundings) Registered() bool        { return true }
func (*surroundings) LeaseTTL() time.Duration { return leaseTTL }

func (s *surroundings) AskLeader(context.Context, string, []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cut {
		return nil, errors.New("no leader")
	}
	return cbor.Marshal(s.reply)
}

func (*surroundings) ServiceModule(
	ctx context.Context, _ sharding.TypeName, d digest.Digest, _ sharding.Member,
) ([]byte, error) {
	_ = wait.For(ctx, time.Duration(d[0])*time.Second)
	return d[:1], nil
}

type numbered byte

func (numbered) Close() error { return nil }

func (n numbered) Call(_ context.Context, request []byte) ([]byte, error) {
	if string(request) == string(contract.AppendDescribe(nil, "cart")) {
		return []byte(`{"v":1,"name":"cart","version":1}`), nil
	}
	return fmt.Appendf(nil, `{"entities":[{"turns":[{"reply":%d}]}]}`, n), nil
}

func module(n byte) code { return code{Module: [32]byte{n}} }

// set changes the leader, and lets some time pass.
func (s *surroundings) set(t *testing.T, delay time.Duration, change func(*record)) {
	s.mu.Lock()
	change(&s.reply.Record)
	s.mu.Unlock()
	_ = wait.For(t.Context(), delay)
	synctest.Wait()
}

// runs returns the reply or the error of a turn.
func (s *surroundings) runs(t *testing.T) string {
	r, err := s.host.Turns(t.Context(), &contract.Entity{ID: "x", Turns: []contract.Turn{{Command: "who"}}})
	if err != nil {
		return err.Error()
	}
	return string(r.Turns[0].Reply)
}

// withHost runs a test on a fake clock, with a host that runs module 1.
func withHost(t *testing.T, name string, test func(*testing.T, *surroundings)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s, b := &surroundings{}, batcher.New(batcher.Config{Type: "cart"})
			defer b.Close()
			m := New(Config{Cluster: s, Modules: s, Logger: slog.New(slog.DiscardHandler)})
			defer m.Close()
			var err error
			s.host, err = m.AddHost(t.Context(), HostConfig{
				Type: config.Type{
					Name: "cart", Service: config.Service{Module: digest.Digest{1}.String(), Timeout: 5 * time.Second},
				},
				Batcher:    b,
				OpenModule: func(_ context.Context, wasm []byte) (Code, error) { return numbered(wasm[0]), nil },
			})
			require.NoError(t, err)
			go m.Run(t.Context())
			require.Equal(t, "1", s.runs(t))
			test(t, s)
		})
	})
}

func (*surroundings) View(func(*coordinator.Machine)) {}

func TestModulesInUse(t *testing.T) {
	withHost(t, "a host without the log", func(t *testing.T, s *surroundings) {
		s.set(t, time.Minute, func(r *record) {
			*r = record{Seq: 1, Active: module(2), Previous: new(module(3))}
		})
		assert.ElementsMatch(t, []digest.Digest{{1}, {2}, {3}}, s.host.m.ModulesInUse())
	})
}

func TestAHostRunsNoReplacedCode(t *testing.T) {
	withHost(t, "calls wait for code that was not prepared", func(t *testing.T, s *surroundings) {
		s.set(t, readInterval, func(r *record) { r.Seq, r.Active = 1, module(3) })
		assert.Equal(t, "3", s.runs(t))
	})
	withHost(t, "a rollback overtakes a slow load", func(t *testing.T, s *surroundings) {
		s.set(t, readInterval, func(r *record) { r.Seq, r.Active = 1, module(30) })
		assert.Contains(t, s.runs(t), "is loading")
		s.set(t, readInterval, func(r *record) { r.Seq, r.Active = 2, module(1) })
		assert.Equal(t, "1", s.runs(t))
		s.set(t, time.Minute, func(*record) {})
		assert.Equal(t, "1", s.runs(t))
	})
	withHost(t, "a partition", func(t *testing.T, s *surroundings) {
		s.set(t, leaseTTL, func(r *record) { s.cut, r.Seq, r.Active = true, 1, module(2) })
		assert.Equal(t, "1", s.runs(t), "an election does not stop a node that has its lease")
		s.set(t, leaseTTL, func(*record) {})
		assert.Contains(t, s.runs(t), "cannot confirm")
		s.set(t, 0, func(*record) { s.cut = false })
		assert.Equal(t, "2", s.runs(t))
	})
	withHost(t, "a slow shadow delays no call, and no swap", func(t *testing.T, s *surroundings) {
		s.set(t, 3*leaseTTL, func(r *record) { r.Seq, r.Shadow = 1, new(module(100)) })
		assert.Equal(t, "1", s.runs(t))
		_, err := s.host.prepare(t.Context(), module(2), sharding.Member{})
		require.NoError(t, err)
		s.set(t, readInterval, func(r *record) { r.Seq, r.Active, r.Shadow = 2, module(2), nil })
		began := time.Now()
		assert.Equal(t, "2", s.runs(t))
		assert.Zero(t, time.Since(began))
		s.set(t, 2*time.Minute, func(*record) {})
		assert.Zero(t, s.host.status().Shadow)
	})
}

// The leader's clock may reach Changed late, if the swap was made under a clock that was ahead.
func TestProbationDoesNotBeginLate(t *testing.T) {
	withHost(t, "", func(t *testing.T, s *surroundings) {
		counted := func() uint64 {
			s.runs(t)
			s.host.mu.Lock()
			defer s.host.mu.Unlock()
			return s.host.tally.Turns
		}
		s.set(t, readInterval, func(r *record) { r.Seq, r.Changed, s.reply.Probation = 1, 1, true })
		assert.EqualValues(t, 1, counted())
		s.set(t, readInterval, func(*record) { s.reply.Probation = false })
		s.set(t, readInterval, func(*record) { s.reply.Probation = true })
		assert.Zero(t, counted())
		s.set(t, readInterval, func(r *record) { r.Seq, r.Changed = 2, 2 })
		assert.EqualValues(t, 1, counted())
	})
}

func (*surroundings) Up() []protocol.MemberRecord { return nil }
