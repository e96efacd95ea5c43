package httpapi_test

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/testkit/pagetest"
	"github.com/droverhq/drover/sharding"
)

func requireGolden(t *testing.T, file, got string) {
	t.Helper()
	path := filepath.Join("testdata", file)
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(got), 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, strings.Split(string(want), "\n"), strings.Split(got, "\n"),
		"if the change is intended: go test ./internal/api/httpapi -run Golden -update")
}

func TestGoldenOpenAPI(t *testing.T) {
	requireGolden(t, "openapi.json", send(open(t, &httpapitest.Node{}), "GET", "/openapi.json", "").Body.String())
}

// The tables of docs/reference/http.md have every route as it is declared. A row's key is PATTERN:METHOD.
func TestGoldenRoutes(t *testing.T) {
	routes := httpapi.Declarations()
	slices.SortFunc(routes, func(a, b spec.Route) int {
		return cmp.Or(cmp.Compare(a.Pattern, b.Pattern), cmp.Compare(a.Method, b.Method))
	})
	var rows []pagetest.Row
	for _, r := range routes {
		token := cmp.Or(map[spec.Access]string{spec.Public: "none", spec.AnyToken: "any"}[r.Access], r.Access.String())
		text := pagetest.Markdown(r.Summary) + "." + listParams("Requires", r.Query, true) +
			listParams("Accepts", r.Query, false)
		if r.Status != 200 {
			text += fmt.Sprintf(" Returns %d.", r.Status)
		}
		rows = append(rows, pagetest.Row{
			Key:  r.Pattern + ":" + r.Method,
			Text: fmt.Sprintf("| `%s %s` | %s | %s |", r.Method, r.Pattern, token, text),
		})
	}
	const page = "../../../docs/reference/http.md"
	require.NoError(t, pagetest.CheckTables(page, "| Route | Token | Description |", rows, *update))
}

// listParams returns a sentence with the required or the optional parameters, or "" if there are none.
func listParams(verb string, params []spec.Param, required bool) string {
	var names []string
	for _, p := range params {
		switch {
		case p.Required != required:
		case slices.Contains(p.OneOf, "1") && p.Default != "1":
			names = append(names, "`?"+p.Name+"=1`")
		default:
			names = append(names, "`?"+p.Name+"=`")
		}
	}
	if len(names) == 0 {
		return ""
	}
	return " " + verb + " " + strings.Join(names, ", ") + "."
}

// TestGoldenReplies sends each route a valid request, and variants of it with one part changed.
func TestGoldenReplies(t *testing.T) {
	var got strings.Builder
	paths := description(t)["paths"].(object)
	for _, pattern := range slices.Sorted(maps.Keys(paths)) {
		if pattern == "/metrics" || pattern == "/openapi.json" || strings.HasPrefix(pattern, "/ui") {
			continue
		}
		methods := paths[pattern].(object)
		for _, name := range slices.Sorted(maps.Keys(methods)) {
			method, targets := strings.ToUpper(name), targetsOf(pattern, methods[name].(object))
			record := func(note string, n *httpapitest.Node, method, target, body string) {
				fmt.Fprintf(&got, "%s %s%s: %s\n", method, target, note, summary(t, n, method, target, body))
			}
			body := ""
			if methods[name].(object)["requestBody"] != nil {
				body = "{}"
			}
			for _, target := range targets {
				record("", &httpapitest.Node{}, method, target, body)
			}
			record(" (failing)", &httpapitest.Node{Err: sharding.ErrNoType, NotReady: true}, method, targets[0], body)
			record(" (two types)", &httpapitest.Node{Known: []sharding.TypeName{"a", "b"}}, method, targets[0], body)
			record("", &httpapitest.Node{}, "PATCH", targets[0], "")
			if body != "" {
				for _, b := range []string{"", "{", `{"x":1}`, `{"digest":"x"}`, strings.Repeat(" ", 1025),
					`{"digest":"sha256:` + strings.Repeat("ab", 32) + `"}`} {
					record(fmt.Sprintf(" (body %.16q)", b), &httpapitest.Node{}, method, targets[0], b)
				}
			}
		}
	}
	requireGolden(t, "replies.txt", got.String())
}

// targetsOf returns a valid target of an operation, followed by its variants.
func targetsOf(pattern string, op object) []string {
	valid := strings.NewReplacer("{type}", "counter", "{shard}", "1", "{id}", "a", "{name}", "work",
		"{rule}", "require")
	required := map[string]string{"node": "b", "work": "7", "alarms": "keep"}
	var names, query []string
	parameters, _ := op["parameters"].([]any)
	for _, p := range parameters {
		if p := p.(object); p["in"] == "query" {
			name := p["name"].(string)
			if names = append(names, name); p["required"] == true {
				query = append(query, name+"="+max(required[name], "1"))
			}
		}
	}
	target := func(path string, query ...string) string {
		return strings.TrimSuffix(valid.Replace(path)+"?"+strings.Join(query, "&"), "?")
	}
	targets := []string{target(pattern, query...)}
	for _, wrong := range [][2]string{{"{type}", "nope"}, {"{type}", ""}, {"{shard}", "x"}, {"{id}", ""}} {
		if strings.Contains(pattern, wrong[0]) {
			targets = append(targets, target(strings.Replace(pattern, wrong[0], wrong[1], 1), query...))
		}
	}
	values := map[string][]string{
		"type": {"counter"}, "node": {"a"}, "on": {"false"}, "levels": {"rate"}, "limit": {"0", "10001"}, "work": {"0"},
	}
	for _, name := range names {
		others := slices.DeleteFunc(slices.Clone(query), func(q string) bool { return strings.HasPrefix(q, name+"=") })
		for _, value := range append(values[name], "", "1", "x") {
			targets = append(targets, target(pattern, append(slices.Clone(others), name+"="+value)...))
		}
	}
	return targets
}

// summary describes a reply in one line: its status, a hash of headers and body, its problem, and the node's calls.
func summary(t *testing.T, n *httpapitest.Node, method, target, body string) string {
	w := send(open(t, n), method, target, body)
	sum := sha256.Sum256(fmt.Append(nil, w.Header(), w.Body))
	var p struct{ Detail string }
	_ = json.Unmarshal(w.Body.Bytes(), &p) // only a problem has a detail

	calls := slices.Sorted(slices.Values(n.Calls())) // some routes make them concurrently
	return strings.TrimSpace(fmt.Sprintf("%d %x %s%s", w.Code, sum[:4], p.Detail, strings.Join(calls, "; ")))
}
