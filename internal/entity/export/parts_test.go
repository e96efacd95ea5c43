package export

import (
	"bytes"
	"io"
	"math"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/sharding"
)

var badParts = []string{
	`{}`, `[1]`, `[null]`, `[{"position":0,"value":1}]`, `[{"position":1}]`, `[{"position":1,"valeu":1}]`,
	`[{"position":1,"value":1},{"position":3,"value":1}]`, `[{"name":"a"}]`, `[{"name":"a","at":5}]`,
	`[{"name":"a","at":"2026-03-01T12:00:00Z"},{"name":"a","at":"2026-03-01T12:00:00Z"}]`,
}

func TestBadParts(t *testing.T) {
	for _, text := range badParts {
		_, err := ParseLog([]byte(text))
		assert.Error(t, err, text)
		_, err = ParseAlarms([]byte(text))
		assert.Error(t, err, text)
	}
}

func TestPendingWorkIsCounted(t *testing.T) {
	var x exporter
	var e entity
	for _, key := range []string{"anightly", "m", "o1", "o2", "s", keeper.SenderPrefix} {
		require.NoError(t, x.row(&e, sharding.Row{Key: []byte(key)}))
	}
	assert.Equal(t, LeftBehind{Alarms: 1, Pending: 2}, e.left)
}

// Whatever is accepted has as many elements as Length counts.
func FuzzParts(f *testing.F) {
	f.Add([]byte(`[{"position":7,"value":null,"first":true}]`))
	f.Add([]byte(`[{"name":"a","at":"2026-03-01T12:00:00Z","message":{}}]`))
	for _, text := range badParts {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		CutSummary(text)
		l, err := Parse([]byte(`{"id":"a","log":` + string(text) + `}`))
		if err != nil || !utf8.Valid(text) {
			return
		}
		if log, err := ParseLog(l.Log); err == nil {
			require.Len(t, log.Values, Length(l.Log))
		}
		if alarms, err := ParseAlarms(l.Log); err == nil {
			require.Len(t, alarms, Length(l.Log))
		}
	})
}

func TestAlarmAfterTheLatestTime(t *testing.T) {
	_, err := ParseAlarms([]byte(`[{"name":"a","at":"9999-01-01T00:00:00Z"}]`))
	assert.ErrorContains(t, err, "2262-04-11")

	never := []keeper.Alarm{{Name: "a", At: math.MaxInt64, Message: []byte("1")}}
	l, err := Parse(appendLine(nil, "a", nil, keeper.Exported{}, keeper.Exported{}, parts{alarms: never}, true))
	require.NoError(t, err)
	alarms, err := ParseAlarms(l.Alarms)
	require.NoError(t, err)
	assert.Equal(t, never, alarms)
}

func TestTypeThatTheBackupOmits(t *testing.T) {
	var file bytes.Buffer
	head := backup.Head{Types: []backup.Type{{Name: "u", Shards: 1}}, Omitted: []sharding.TypeName{"t"}}
	head.ID = sharding.NewIncarnation()
	w, err := backup.NewWriter(&file, head)
	require.NoError(t, err)
	err = w.Add(backup.Page{Type: "u", Last: true})
	require.NoError(t, err)
	require.NoError(t, w.End())
	var p *problem.Error
	require.ErrorAs(t, Write(io.Discard, &file, Options{Type: "t"}), &p)
	assert.Contains(t, p.Detail, "omits")
	assert.Contains(t, p.Hint, "earlier backup")
}
