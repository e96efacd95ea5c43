package node

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/metrics"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/internal/testkit/pagetest"
)

var updateMetrics = flag.Bool("update", false, "rewrite the tables of docs/reference/metrics.md")

// readFamilies returns the definitions and the types of Drover's metrics in a scrape.
func readFamilies(page string) (definitions []metrics.Definition, types map[string]string) {
	types = map[string]string{}
	family := regexp.MustCompile(`# HELP (drover_\w+) (.*)\n# TYPE \w+ (\w+)\n(.*)`)
	label := regexp.MustCompile(`(\w+)="[^"]*"`)
	for _, m := range family.FindAllStringSubmatch(page, -1) {
		d := metrics.Definition{Name: m[1], Help: m[2]}
		for _, l := range label.FindAllStringSubmatch(m[4], -1) {
			if l[1] != "le" {
				d.Labels = append(d.Labels, l[1])
			}
		}
		definitions, types[d.Name] = append(definitions, d), m[3]
	}
	return definitions, types
}

// metricType returns the type that a metric must have. A definition does not state it, and no node shows all metrics.
func metricType(name string) string {
	histogram := regexp.MustCompile(`_(request|commit|mailbox_wait|strategy|call)_seconds$|_call_turns$`)
	switch {
	case strings.HasSuffix(name, "_total"):
		return "counter"
	case histogram.MatchString(name):
		return "histogram"
	}
	return "gauge"
}

// The tables of docs/reference/metrics.md have each metric of the node, with its type, labels and help, and no other.
func TestMetricsAreDocumented(t *testing.T) { bubble.Test(t, testMetricsAreDocumented) }

func testMetricsAreDocumented(t *testing.T) {
	f := newFleet(t)
	c := f.routed("a")
	c.Types = append(c.Types, f.keeping("a").Types...)
	c.Gossip.KeysFile = t.TempDir() + "/gossip.keys"
	put(t, c.Gossip.KeysFile, []byte(strings.Repeat("A", 32)))
	c.Backup.To = t.TempDir()
	a := f.start(c)
	a.add(t, "x", 1)
	f.settled()
	require.Eventually(t, func() bool { return strings.Contains(scrape(t, a.addr.HTTP), "drover_router_depth{") },
		patience, poll)
	page := scrape(t, a.addr.HTTP)
	scraped, types := readFamilies(page)
	require.Len(t, scraped, strings.Count(page, "# TYPE drover_"))
	all := slices.Clone(metrics.Definitions)
	for _, d := range scraped {
		assert.Equal(t, metricType(d.Name), types[d.Name], d.Name)
		if !slices.ContainsFunc(all, func(other metrics.Definition) bool { return other.Name == d.Name }) {
			all = append(all, d) // its component registers it
		}
	}
	var rows []pagetest.Row
	for _, d := range all {
		labels := ""
		if len(d.Labels) > 0 {
			labels = "`" + strings.Join(d.Labels, "`, `") + "` "
		}
		rows = append(rows, pagetest.Row{
			Key:  strings.TrimPrefix(d.Name, "drover_"),
			Text: fmt.Sprintf("| `%s` | %s | %s| %s |", d.Name, metricType(d.Name), labels, pagetest.Markdown(d.Help)),
		})
	}
	const header = "| Name | Type | Labels | Description |"
	assert.NoError(t, pagetest.CheckTables("../docs/reference/metrics.md", header, rows, *updateMetrics))

	for _, d := range metrics.Definitions {
		name := d.Name
		// Some are only shown once a connection was refused, with TLS, or on a node that hosts a service.
		// drover_member_unhealthy needs a fault: see TestACutOffNodeStaysUnhealthyWithoutItsLease.
		// Those of indexes and feeds need one: see TestFeedIsolatesAFailingChange.
		// Those of proxy types are in TestProxyLimits, and those of goals in TestGoalOnACluster.
		// Those of reported load are in TestMetricsReachTheStrategyAndOperators.
		// Those of worker types are in TestOperatingWorkers.
		if !strings.Contains(name, "refused") && !strings.HasPrefix(name, "drover_worker") &&
			!strings.HasPrefix(name, "drover_certificate_") &&
			name != "drover_member_unhealthy" && !strings.HasPrefix(name, "drover_proxy_") &&
			!strings.HasPrefix(name, "drover_strategy_goal_") && !strings.HasPrefix(name, "drover_load_") &&
			!strings.HasPrefix(name, "drover_feed_") && !strings.HasPrefix(name, "drover_index_") &&
			!strings.HasPrefix(name, "drover_tls_") && !strings.HasPrefix(name, "drover_service_") {
			assert.Contains(t, types, name, "it is never shown")
		}
	}
	assert.Contains(t, page, `drover_asks_total 1`)
	assert.Contains(t, page, `drover_leader 1`)
	assert.Contains(t, page, `drover_has_leader 1`)
	assert.Regexp(t, `drover_request_seconds_count\{outcome="ok",type="\w+"\} 1\n`, page)
	assert.Contains(t, page, `drover_members{state="up"} 1`)
}
