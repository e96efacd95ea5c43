// Package monitoring holds the files for Prometheus and Grafana. e2e runs them with a real Prometheus.
package monitoring

import (
	"encoding/json"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

// Each alert links to a section of its own, which names it, and the manual lists it.
func TestAlertsHaveRunbooks(t *testing.T) {
	const page = "https://github.com/droverhq/drover/blob/main/docs/operations/recovery.md#"
	sections := map[string]string{}
	for _, section := range strings.Split(read(t, "../../docs/operations/recovery.md"), "\n## ")[1:] {
		title, body, _ := strings.Cut(section, "\n")
		sections[page+strings.NewReplacer(" ", "-", ",", "").Replace(strings.ToLower(title))] = body
	}
	manual := read(t, "../../docs/operations/monitoring.md")
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert, For          string
				Labels, Annotations map[string]string
			}
		}
	}
	require.NoError(t, yaml.Unmarshal([]byte(read(t, "drover-alerts.yml")), &file))
	require.NotEmpty(t, file.Groups)
	alertOf := map[string]string{}
	for _, g := range file.Groups {
		for _, r := range g.Rules {
			link := r.Annotations["runbook_url"]
			assert.Contains(t, sections[link], "`"+r.Alert+"`", link)
			assert.Contains(t, []string{"", r.Alert}, alertOf[link], "two alerts share %s", link)
			alertOf[link] = r.Alert
			assert.Contains(t, []string{"warning", "critical"}, r.Labels["severity"], r.Alert)
			assert.NotEmpty(t, r.Annotations["summary"], r.Alert)
			row := "| [`" + r.Alert + "`](recovery.md#" + strings.TrimPrefix(link, page) + ") | " +
				r.Labels["severity"] + " | " + r.For + " |"
			assert.True(t, strings.Contains(manual, row), "monitoring.md has no row %s", row)
		}
	}
}

func TestAlertsAboutWorkers(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil {
		require.Empty(t, os.Getenv("ALL_STORES"), "%v: apt-get install prometheus", err)
		t.Skip(err)
	}
	const tests = "testdata/workers_test.yml"
	read(t, tests) // the test cache knows only the files that this process opens
	read(t, "drover-alerts.yml")
	out, err := exec.Command("promtool", "test", "rules", tests).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// The tests of package node check the reference against a running node.
func TestMetricsExist(t *testing.T) {
	known := map[string]bool{}
	row := regexp.MustCompile("(?m)^\\| `(drover_\\w+)` \\| (\\w+) ")
	for _, m := range row.FindAllStringSubmatch(read(t, "../../docs/reference/metrics.md"), -1) {
		known[m[1]] = m[2] != "histogram"
		for _, suffix := range []string{"_bucket", "_count", "_sum"} {
			known[m[1]+suffix] = known[m[1]+suffix] || m[2] == "histogram"
		}
	}
	for _, file := range []string{"drover-alerts.yml", "drover-dashboard.json", "../../docs/operations/kubernetes.md"} {
		names := regexp.MustCompile(`drover_\w+`).FindAllString(read(t, file), -1)
		assert.NotEmpty(t, names)
		for _, name := range names {
			assert.True(t, known[name], "%s uses %s, which does not exist", file, name)
		}
	}
}

// Panels do not overlap, and show only the chosen data source and cluster.
func TestDashboardPanels(t *testing.T) {
	var dashboard struct {
		Panels []struct {
			ID          int
			Type, Title string
			GridPos     struct{ X, Y, W, H int }
			Datasource  struct{ UID string }
			Targets     []struct{ Expr string }
		}
	}
	require.NoError(t, json.Unmarshal([]byte(read(t, "drover-dashboard.json")), &dashboard))
	require.NotEmpty(t, dashboard.Panels)
	assert.Contains(t, read(t, "drover-dashboard.json"), "drover_worker_load{")
	ids, cells := map[int]bool{}, map[[2]int]bool{}
	for _, p := range dashboard.Panels {
		assert.False(t, ids[p.ID], "%s repeats an ID", p.Title)
		ids[p.ID] = true
		for i := range p.GridPos.W * p.GridPos.H {
			cell := [2]int{p.GridPos.X + i%p.GridPos.W, p.GridPos.Y + i/p.GridPos.W}
			require.False(t, cells[cell] || cell[0] >= 24, "%s overlaps a panel or the edge", p.Title)
			cells[cell] = true
		}
		if p.Type != "row" {
			assert.Equal(t, "${datasource}", p.Datasource.UID, p.Title)
			assert.NotEmpty(t, p.Targets, p.Title)
		}
		for _, q := range p.Targets {
			assert.Equal(t, strings.Count(q.Expr, "{"), strings.Count(q.Expr, `{cluster="$cluster"`), q.Expr)
		}
	}
}
