package consensus

import (
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestPipelineWithoutAReaderBlocksNoSender(t *testing.T) {
	open := func() *raft.NetworkTransport {
		transport, err := raft.NewTCPTransport("127.0.0.1:0", nil, 1, time.Minute, io.Discard)
		require.NoError(t, err)
		t.Cleanup(func() { transport.Close() })
		return transport
	}
	leader, follower := open(), open()
	go func() {
		for {
			select {
			case rpc := <-follower.Consumer():
				rpc.Respond(&raft.AppendEntriesResponse{}, nil)
			case <-t.Context().Done():
				return
			}
		}
	}()
	inner, err := leader.AppendEntriesPipeline("follower", follower.LocalAddr())
	require.NoError(t, err)
	pipeline := newBufferedPipeline(inner)
	defer pipeline.Close()
	sent := make(chan int)
	go func() {
		for n := 0; ; n++ {
			_, err := pipeline.AppendEntries(&raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{})
			if err != nil {
				sent <- n
				return
			}
		}
	}()
	select {
	case n := <-sent:
		require.GreaterOrEqual(t, n, bufferedResponses)
		require.Len(t, pipeline.Consumer(), bufferedResponses)
	case <-time.After(20 * time.Second):
		t.Fatal("the sender waits for a reader")
	}
}
