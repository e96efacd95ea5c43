package entitydata_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/entitydata"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// slowShard is a cluster with one shard, which takes ten minutes to read. Its entities are 1 to 20.
type slowShard struct {
	backup.Cluster
	read int
}

func (*slowShard) Survey(context.Context) (backup.Survey, error) {
	return backup.Survey{Types: []backup.Type{{Name: "t", Shards: 1}}}, nil
}

func (*slowShard) Home(journal.Place) protocol.ShardRecord {
	return protocol.ShardRecord{Owner: sharding.Member{Node: "a"}}
}

func (s *slowShard) Ask(context.Context, sharding.Member, backup.Request) (backup.Page, error) {
	bubble.Sleep(30 * time.Second)
	s.read++
	row := backup.Row{
		Entity: cbor.ByteString(fmt.Sprint(s.read)), Key: []byte(keeper.StateKey), Value: make([]byte, 128<<10),
	}
	return backup.Page{Type: "t", Rows: []backup.Row{row}, Last: s.read == 20}, nil
}

type anyType struct{ entitydata.Cluster }

func (anyType) CheckData(sharding.TypeName) error { return nil }

func (anyType) Convert(_ context.Context, _ sharding.TypeName, rows []keeper.Stored) (x []keeper.Exported, _ error) {
	for range rows {
		x = append(x, keeper.Exported{Version: 1, State: []byte("7"), HasEvents: true})
	}
	return x, nil
}

func clientOf(t *testing.T, h http.Handler) *client.Client {
	server := bubble.Serve(t, h)
	t.Cleanup(server.Close)
	c, err := client.New(server.URL, "")
	require.NoError(t, err)
	c.SetTransport(bubble.Client(t).Transport)
	return c
}

// An export goes on for as long as rows are read, even if none of them matches.
func TestExportThatFindsNothingForMinutes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := httpapi.New(config.Default().HTTP, &httpapitest.Node{}, "v1", slog.New(slog.DiscardHandler))
		s.HandleData(entitydata.Service{Cluster: anyType{}, Backups: &slowShard{}})
		var out bytes.Buffer
		require.NoError(t, clientOf(t, s).Export(t.Context(), spec.ExportRequest{Type: "t", Prefix: "20"}, &out))
		assert.Equal(t, `{"id":"20","version":1,"state":7}`+"\n", out.String())
	})
}

// A proxy that speaks HTTP/1.0 to a node ends the response normally if the node dies.
func TestExportThatEndsBetweenTwoLines(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clientOf(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, `{"id":"1","version":1,"state":7}`+"\n")
		}))
		var cut *client.UnreachableError
		require.ErrorAs(t, c.Export(t.Context(), spec.ExportRequest{Type: "t"}, io.Discard), &cut)
	})
}
