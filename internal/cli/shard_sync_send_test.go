package cli

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/protocol"
)

// listServer is a list of names and their data. It calls afterEdit, which reports whether the edit is repeated, as a
// node does when the leader's reply is lost.
type listServer struct {
	data      map[string]string
	revision  int
	afterEdit func() (repeat bool)
}

func (s *listServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	if r.Method == http.MethodGet {
		v := spec.NamesView{Type: "t", Total: len(s.data), MaxNames: 1000, WithData: true}
		v.Revision = fmt.Sprint(s.revision)
		for _, name := range slices.Sorted(maps.Keys(s.data)) {
			v.Shards = append(v.Shards, spec.NameView{NameItem: spec.NameItem{Name: name, Data: []byte(s.data[name])}})
		}
		_ = json.NewEncoder(w).Encode(v)
		return
	}
	var edit spec.EditRequest
	_ = json.NewDecoder(r.Body).Decode(&edit)
	if edit.Revision == "" || edit.Revision == fmt.Sprint(s.revision) {
		for _, put := range edit.Put {
			s.data[put.Name] = string(put.Data)
		}
		s.revision++
		reply := spec.EditView{Revision: fmt.Sprint(s.revision)}
		if !s.afterEdit() {
			_ = json.NewEncoder(w).Encode(reply)
			return
		}
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(http.StatusConflict)
	fmt.Fprint(w, `{"type":"urn:drover:problem:conflict","title":"Conflict","status":409}`)
}

// A sync of two edits succeeds only if the list then equals its input.
func TestSyncLeavesNoMixture(t *testing.T) {
	const names = 300
	data := `"` + strings.Repeat("x", protocol.MaxShardData-2) + `"`
	var input strings.Builder
	for k := range names {
		fmt.Fprintf(&input, `{"name":"n%03d","data":%s}`+"\n", k, data)
	}
	for story, c := range map[string]struct {
		changed        string // by another, after each edit
		repeat, passes bool
	}{
		"nothing comes between":         {passes: true},
		"each reply is lost":            {repeat: true, passes: true},
		"another undoes an edit":        {changed: "n000"},
		"another adds a name":           {changed: "other"},
		"another puts a name yet to be": {changed: "n299", passes: true},
	} {
		list := &listServer{data: map[string]string{}}
		list.afterEdit = func() bool {
			if c.changed != "" && len(list.data) < names {
				list.data[c.changed] = "0"
				list.revision++
			}
			return c.repeat
		}
		node := httptest.NewServer(list)
		cmd := newShardSyncCommand()
		cmd.SetArgs([]string{"t", "-", "--address", node.URL})
		cmd.SetIn(strings.NewReader(input.String()))
		cmd.SetOut(t.Output())
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		err := cmd.ExecuteContext(t.Context())
		node.Close()
		if !c.passes {
			require.ErrorIs(t, err, errListChanged, story)
			continue
		}
		require.NoError(t, err, story)
		assert.Equal(t, slices.Repeat([]string{data}, names), slices.Collect(maps.Values(list.data)), story)
	}
}
