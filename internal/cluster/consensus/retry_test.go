package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// retryingTransport is raft's in-memory transport with an appendRetrier.
type retryingTransport struct {
	*raft.InmemTransport
	appendRetrier
	cut *atomic.Bool // it reaches nobody
}

func (t retryingTransport) AppendEntries(
	id raft.ServerID, a raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) error {
	return t.sendWithRetry(id, q, r, func() error {
		if t.cut.Load() {
			return errCut
		}
		return t.InmemTransport.AppendEntries(id, a, q, r)
	})
}

// AppendEntriesPipeline implements raft.Transport: raft leaves its pipeline anyway once something is wrong.
func (retryingTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// fullLog refuses entries while full is set.
type fullLog struct {
	*raft.InmemStore
	full atomic.Bool
}

func (l *fullLog) StoreLogs(logs []*raft.Log) error {
	if l.full.Load() {
		return errors.New("no space left")
	}
	return l.InmemStore.StoreLogs(logs)
}

// nothing is a state machine without a state.
type nothing struct{}

func (nothing) Apply(*raft.Log) any { return nil }
func (nothing) Snapshot() (raft.FSMSnapshot, error) {
	return nil, errors.New("there is nothing to keep")
}
func (nothing) Restore(io.ReadCloser) error { return nil }

// A server that took no entries for long, or could not be reached, has them soon after it is well again.
func TestMendedServerIsNotKeptWaiting(t *testing.T) {
	for name, trouble := range map[string]func(l *fullLog, cut *atomic.Bool) *atomic.Bool{
		"a full disk": func(l *fullLog, _ *atomic.Bool) *atomic.Bool { return &l.full },
		"no network":  func(_ *fullLog, cut *atomic.Bool) *atomic.Bool { return cut },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				var cut atomic.Bool
				var servers []*raft.Raft
				var logs []*fullLog
				var all []*raft.InmemTransport
				var voters raft.Configuration
				defer func() {
					cancel()
					for _, r := range servers {
						require.NoError(t, r.Shutdown().Error())
					}
				}()
				for i := range 2 {
					id := fmt.Sprint(i)
					address, trans := raft.NewInmemTransport(raft.ServerAddress(id))
					voters.Servers = append(voters.Servers, raft.Server{ID: raft.ServerID(id), Address: address})
					all = append(all, trans)
				}
				voters.Servers[1].Suffrage = raft.Nonvoter // the first one leads all the while
				for i, trans := range all {
					trans.Connect(voters.Servers[1-i].Address, all[1-i])
					rc := raft.DefaultConfig()
					rc.LocalID, rc.LogOutput = voters.Servers[i].ID, io.Discard
					log := &fullLog{InmemStore: raft.NewInmemStore()}
					due := func(raft.ServerID, uint64) bool { return true }
					r, err := raft.NewRaft(rc, nothing{}, log, log, raft.NewInmemSnapshotStore(),
						retryingTransport{trans, appendRetrier{ctx, due}, &cut})
					require.NoError(t, err)
					servers, logs = append(servers, r), append(logs, log)
				}
				require.NoError(t, servers[0].BootstrapCluster(voters).Error())
				hasAll := func() bool { return servers[1].AppliedIndex() == servers[0].AppliedIndex() }
				time.Sleep(10 * time.Second)
				require.Equal(t, raft.Leader, servers[0].State())
				require.True(t, hasAll())

				wrong := trouble(logs[1], &cut)
				for round := range 20 { // at any moment between two tries
					wrong.Store(true)
					require.NoError(t, servers[0].Apply([]byte("entry"), 0).Error())
					time.Sleep(time.Minute + time.Duration(round)*510*time.Millisecond)
					require.False(t, hasAll())
					wrong.Store(false)
					time.Sleep(time.Second)
					require.True(t, hasAll(), "a second after it is well again")
				}
			})
		})
	}
}

// Raft hears of an outcome that the leader has no business with any more, and of every answer to a heartbeat.
func TestAppendRetriesEnd(t *testing.T) {
	entries := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7}
	for name, tc := range map[string]struct {
		request *raft.AppendEntriesRequest
		answer  raft.AppendEntriesResponse
		err     error
		due     bool
	}{
		"taken":               {entries, raft.AppendEntriesResponse{Term: 3, Success: true}, nil, true},
		"earlier ones wanted": {entries, raft.AppendEntriesResponse{Term: 3, NoRetryBackoff: true}, nil, true},
		"a newer term":        {entries, raft.AppendEntriesResponse{Term: 4}, nil, true},
		"refused, not due":    {entries, raft.AppendEntriesResponse{Term: 3}, nil, false},
		"silent, not due":     {entries, raft.AppendEntriesResponse{}, errCut, false},
		"a heartbeat":         {&raft.AppendEntriesRequest{Term: 3}, raft.AppendEntriesResponse{}, errCut, true},
	} {
		t.Run(name, func(t *testing.T) {
			var r raft.AppendEntriesResponse
			calls := 0
			i := appendRetrier{t.Context(), func(raft.ServerID, uint64) bool { return tc.due }}
			err := i.sendWithRetry("b", tc.request, &r, func() error { calls++; r = tc.answer; return tc.err })
			require.Equal(t, tc.err, err)
			require.Equal(t, tc.answer, r)
			require.Equal(t, 1, calls)
		})
	}
}

// Who is taken out while the leader waits for the next try is not offered the same entries again.
func TestAppendRetriesEndWithARemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls, isGone := 0, atomic.Bool{}
		i := appendRetrier{t.Context(), func(raft.ServerID, uint64) bool { return !isGone.Load() }}
		time.AfterFunc(retryEvery/2, func() { isGone.Store(true) })
		err := i.sendWithRetry("b", &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 7}, &raft.AppendEntriesResponse{},
			func() error { calls++; return errCut })
		require.ErrorIs(t, err, errCut)
		require.Equal(t, 1, calls)
	})
}
