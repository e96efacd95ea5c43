package backup

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// partitioned is a leader whose calls to node b, the owner of all shards, are dropped. It notices after two seconds.
type partitioned struct {
	rpc.Transport
	Shards
	since time.Time
}

func (p partitioned) CutOff() bool           { return time.Since(p.since) > 2*time.Second }
func (partitioned) SelfPeer() transport.Peer { return transport.Peer{} }

func (partitioned) Record(sharding.TypeName, sharding.ShardID) protocol.ShardRecord {
	return protocol.ShardRecord{State: protocol.Homed, Owner: sharding.Member{Node: "b"}}
}

func (partitioned) Call(ctx context.Context, _ sharding.Member, _ string, _ []byte) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestBackupFailsSoonOnANodeThatIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, self := partitioned{since: time.Now()}, sharding.Member{Node: "a"}
		calls := &rpc.Client{Self: self, Transport: p, Local: &rpc.Mux{}}
		calls.Leader = func() (sharding.Member, uint64) { return self, 1 }
		calls.Local.Handle(callSurvey, func(context.Context, transport.Peer, []byte) ([]byte, error) {
			return cbor.Marshal(Survey{Types: []Type{{Name: "cart", Shards: 2}}})
		})
		s := &Service{data: p, clock: rightClock{}, calls: calls, log: slog.New(slog.DiscardHandler)}
		err := s.Backup(t.Context(), io.Discard, false)
		assert.True(t, rpc.HasKind(err, problem.Unavailable), err)
		assert.Less(t, time.Since(p.since), 10*time.Second)
	})
}

type rightClock struct{}

func (rightClock) Now() (time.Time, error) { return time.Now(), nil }
