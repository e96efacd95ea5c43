package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// markedLog gives each entry the mark 1<<32 + position.
type markedLog struct{ httpapitest.Node }

func (n *markedLog) ReadLog(
	ctx context.Context, t sharding.TypeName, id string, q keeper.LogQuery,
) (keeper.LogPage, error) {
	if q.Mark != 0 && q.Mark != keeper.LogMark(1<<32+q.After) {
		return keeper.LogPage{}, &problem.Error{Kind: problem.LogReplaced}
	}
	p, err := n.Node.ReadLog(ctx, t, id, q)
	for _, e := range p.Entries {
		p.Marks = append(p.Marks, keeper.LogMark(1<<32+e.Position))
	}
	return p, err
}

func TestEntityLogResumesFromACursor(t *testing.T) {
	server := httptest.NewServer(httpapi.New(config.Default().HTTP, &markedLog{}, "v1", slog.New(slog.DiscardHandler)))
	defer server.Close()
	cursors := func(code int, flags ...string) (all []string) {
		var out, remarks bytes.Buffer
		args := append([]string{"entity", "log", "counter", "ada", "--json", "--address", server.URL}, flags...)
		require.Equal(t, code, run(args, nil, &out, &remarks), &remarks)
		for line := range bytes.Lines(out.Bytes()) {
			var entry struct{ Cursor string }
			require.NoError(t, json.Unmarshal(line, &entry))
			all = append(all, entry.Cursor)
		}
		return all
	}
	all := cursors(0)
	require.Len(t, all, 4)
	assert.Equal(t, "3-0000000100000003", all[0])
	for i, cursor := range all {
		assert.ElementsMatch(t, all[i+1:], cursors(0, "--after", cursor))
	}
	assert.Empty(t, cursors(0, "--after", "end"))
	assert.Empty(t, cursors(command.ExitFailure, "--after", "6-0000000200000006"), "the end of another history")
}
