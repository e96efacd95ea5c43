package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	goservice "github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/conformance"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// shape is what a JSON value is made of, without its values: objects with their keys in order, the elements of a list
// merged.
type shape struct {
	keys     []string
	children map[string]*shape
	isObject bool
	isList   bool
	element  *shape
}

func (s *shape) read(t *testing.T, d *json.Decoder) {
	token, err := d.Token()
	require.NoError(t, err)
	switch token {
	case json.Delim('{'):
		s.isObject = true
		for d.More() {
			key, err := d.Token()
			require.NoError(t, err)
			name := key.(string)
			if s.children[name] == nil {
				if s.children == nil {
					s.children = map[string]*shape{}
				}
				s.keys, s.children[name] = append(s.keys, name), &shape{}
			}
			s.children[name].read(t, d)
		}
		_, err = d.Token()
	case json.Delim('['):
		s.isList = true
		if s.element == nil {
			s.element = &shape{}
		}
		for d.More() {
			s.element.read(t, d)
		}
		_, err = d.Token()
	}
	require.NoError(t, err)
}

func (s *shape) String() string {
	switch {
	case s.isList:
		return "[" + s.element.String() + "]"
	case s.isObject:
		var parts []string
		for _, k := range s.keys {
			part := `"` + k + `"`
			if inner := s.children[k].String(); inner != "" {
				part += ":" + inner
			}
			parts = append(parts, part)
		}
		return "{" + strings.Join(parts, ",") + "}"
	}
	return ""
}

// full is a cluster that tells everything that there is to tell.
type full struct{ *httpapitest.Node }

func (f full) Register(s *httpapi.Server) {
	f.Node.Register(s)
	httpapi.Handle(s, spec.Strategies, httpapi.NoRequest(f.Strategies))
	httpapi.Handle(s, spec.Promote, func(ctx context.Context, r spec.ChangeBody) (spec.SwapView, error) {
		v, err := f.Promote(ctx, r.Type, r.Expected())
		return spec.SwapView{StrategyView: v}, err
	})
	httpapi.Handle(s, spec.Rollback, func(ctx context.Context, r spec.ChangeBody) (spec.StrategyView, error) {
		return f.Rollback(ctx, r.Type, r.Expected())
	})
	httpapi.Handle(s, spec.Explain, func(ctx context.Context, r spec.ShardRequest) (spec.ExplainView, error) {
		return f.Explain(ctx, r.Type, r.Shard)
	})
	httpapi.Handle(s, spec.MoveShard, f.Mover(f.Explain))
}

func (f full) Explain(ctx context.Context, t sharding.TypeName, s sharding.ShardID) (spec.ExplainView, error) {
	if s == 0 {
		return spec.ExplainView{Node: "a", State: "moving"}, nil
	}
	if s == 2 { // it waits for its state
		return f.Node.Explain(ctx, t, s)
	}
	return spec.ExplainView{Type: t, Shard: s, Node: "a", Epoch: 7, State: "homed", Pinned: "a", Cause: "rebalance",
		Reason: "r", Strategy: "mine.wasm", Digest: "sha256:1", Verdict: "ok", Record: "sha256:2", Pass: 9,
		Source: "rebalance", LastRebalance: "l", Deferred: "d"}, nil
}

func (f full) Strategies(ctx context.Context) (spec.StrategiesView, error) {
	v, err := f.Node.Strategies(ctx)
	fill(&v.Strategies[0])
	return v, err
}

func fill(v *spec.StrategyView) {
	v.LastFailure, v.Previous = &spec.FailureView{Digest: "sha256:1", Verdict: "trap"},
		&spec.PreviousView{Digest: "sha256:2"}
	if v.Shadow != nil {
		s := *v.Shadow
		s.LastFailure = v.LastFailure
		v.Shadow = &s
	}
}

func (f full) Promote(ctx context.Context, t sharding.TypeName, d *digest.Digest) (spec.StrategyView, error) {
	v, err := f.Node.Promote(ctx, t, d)
	fill(&v)
	return v, err
}

func (f full) Rollback(ctx context.Context, t sharding.TypeName, d *digest.Digest) (spec.StrategyView, error) {
	v, err := f.Node.Rollback(ctx, t, d)
	fill(&v)
	return v, err
}

func (f full) Swap(ctx context.Context, r httpapi.SwapRequest) (spec.SwapView, error) {
	v, err := f.Node.Swap(ctx, r)
	fill(&v.StrategyView)
	v.Warnings = []problem.Finding{{Rule: "config-unknown-key"}}
	return v, err
}

// TestJSONIsDocumented holds the table of docs/reference/cli.md against what --json prints: scripts rely on the names.
func TestJSONIsDocumented(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles large wasm modules")
	}
	server := httptest.NewServer(httpapi.New(config.Default().HTTP, full{&httpapitest.Node{Archive: archive(t)}}, "v1",
		slog.New(slog.DiscardHandler)))
	defer server.Close()
	waits := httpapi.New(config.Default().HTTP, &httpapitest.Node{NotReady: true}, "v1", slog.New(slog.DiscardHandler))
	waiting := httptest.NewServer(waits)
	defer waiting.Close()
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	input := file("in.json", `{"nodes":["a","b"],"owners":["a","a",null,"b"]}`)
	scenarios := file("scenario.toml", "nodes = 2\ncounts = [1, 1]\nop = \"rebalance\"\nexpect = { moved = [1] }\n")
	bad := file("bad.toml", "zon = 1\n[telemetry]\nendpoint = \"x:1\"\n")
	fixture := filepath.Join("..", "..", "host", "testdata", "admission", "feature-simd.wasm")
	live := []string{"--address", server.URL}
	data, recs := dataDir(t)
	doctored := *recs[0]
	doctored.Pages++
	write(t, data, &doctored)
	asked := t.TempDir()
	uneven := `{"nodes":["a","b","c"],"owners":["a","a","a","a","b","c"]}`
	write(t, asked, ask(t, "hash", pluginapi.OpRebalance, host.Limits{}, uneven), ask(t, "hash", pluginapi.OpAllocate,
		host.Limits{}, `{"nodes":["a","b"],"owners":["a",null]}`, 1, 0))
	at := func(args ...string) []string { return append(args, live...) }
	signer, module := filepath.Join(dir, "signer.pem"), file("signed.wasm", "module")
	require.Zero(t, run([]string{"strategy", "keygen", "--out", signer}, strings.NewReader(""), io.Discard, io.Discard))
	handler, err := goservice.NewHandler(conformance.Kind())
	require.NoError(t, err)
	counter := httptest.NewServer(handler)
	defer counter.Close()
	lines := map[string][][]string{
		"version":              {{}},
		"config check":         {{bad, "--set", "gosip=1"}, {"../../node.toml", "--set", "name=a"}},
		"ready":                {{"--address", waiting.URL}},
		"cluster members":      {live},
		"cluster top":          {live},
		"cluster events":       {at("--once")},
		"cluster leader":       {live},
		"cluster workers":      {live},
		"cluster shards":       {live, at("--list")},
		"cluster dead-letters": {live},
		"cluster migrations":   {live},
		"cluster replication":  {live},
		"cluster scrub":        {live, at("--wait")},
		"cluster reshard":      {at("counter")},
		"cluster drop-type":    {at("cart", "--confirm")},
		"shard abort":          {at("counter", "0")},
		"cluster backup":       {at(dir)},
		"cluster backups":      {live},
		"cluster release":      {live},
		"cluster erasure":      {live},
		"cluster restore":      {at(someBackup)},
		"cluster salvage":      {{t.TempDir(), "--from", stoppedStore(t), "--from", stoppedCoordinator(t, 5000)}},
		"cluster drain":        {live},
		"cluster plan":         {live},
		"cluster leave":        {live},
		"cluster forget":       {at("c")},
		"cluster pause":        {live},
		"cluster resume":       {live},
		"cluster upgrade":      {live, at("--activate")},
		"cluster set":          {live},
		"entity inspect":       {at("counter", "ada"), at("counter", "broken")},
		"entity list":          {at("counter", "--limit", "2"), at("counter", "--partial")},
		"entity stuck":         {live},
		"entity retry":         {at("counter", "ada"), at("counter", "broken")},
		"entity retry --all":   {live},
		"entity skip":          {at("counter", "ada", "7")},
		"entity delete":        {at("counter", "ada", "--accept-data-loss")},
		"entity reset-clock":   {at("counter", "ada", "--alarms", "shift")},
		"entity put":           {at("counter", "ada", "1")},
		"entity entries":       {at("counter", "ada", "cards")},
		"entity find":          {at("counter", "value", "1", "--limit", "1"), at("counter", "value", "--count")},
		"index status":         {at("counter")},
		"feed status":          {at("counter")},
		"feed failures":        {at("counter", "sql")},
		"feed retry":           {at("counter", "sql")},
		"feed skip":            {at("counter", "sql", "ada", "--accept-data-loss")},
		"feed resync":          {at("counter", "sql")},
		"entity history":       {at("counter", "ada")},
		"entity import":        {at("counter", file("states.jsonl", `{"id":"busy","state":1}`))},
		"shard entities":       {at("counter", "1")},
		"shard explain":        {at("counter", "1")},
		"shard list":           {at("counter")},
		"shard put":            {at("counter", "gate-3")},
		"shard delete":         {at("counter", "gate-3")},
		"shard pause":          {at("counter", "gate-3")},
		"shard resume":         {at("counter", "gate-3")},
		"shard sync":           {at("counter", file("names.jsonl", `{"name":"gate-3"}`))},
		"shard move":           {at("counter", "1", "b")},
		"shard pin":            {at("counter", "1", "b")},
		"shard recover":        {at("counter", "2", "--accept-data-loss")},
		"shard unpin":          {at("counter", "1")},
		"service new":          {{filepath.Join(dir, "cart"), "--lang", "python"}},
		"worker new":           {{filepath.Join(dir, "poller"), "--lang", "python"}},
		"service check":        {{counter.URL}},
		"service run":          {{counter.URL, `{"get":1}`}},
		"service test":         {{counter.URL, file("service.toml", "[[step]]\nexpect.exists = false\n")}},
		"strategy new":         {{filepath.Join(dir, "mine"), "--lang", "go"}},
		"strategy vendor":      {{filepath.Join(dir, "mine")}},
		"strategy link":        {{fixture}},
		"strategy check":       {{fixture}, {"builtin:hash"}},
		"strategy describe":    {{"builtin:leastshard"}},
		"strategy run": {{"builtin:hash", "--op", "rebalance", "--input", input, "--budget", "1m"},
			{"builtin:hash", "--op", "allocate", "--input", input, "--budget", "1m"}},
		"strategy test": {{"builtin:hash", scenarios},
			{filepath.Join("..", "..", "host", "testdata", "attack", "exit.wasm"), scenarios, "--conformance",
				"--histories=1", "--save="}},
		"strategy bench": {{"builtin:hash", "--shards", "10", "--nodes", "2", "--repeat", "1", "--budget", "1m"}},
		"strategy simulate": {{filepath.Join("..", "..", "host", "harness", "scenario", "testdata", "oscillates",
			"oscillates.wasm"), "--nodes", "2", "--shards", "3",
			"--rounds", "9", "--event", "5 join d zone=z weight=9 version=1", "--event", "6 demand rate=5 shards=1"},
			{"builtin:hash", "--workload", "zipf", "--rounds", "2"},
			{"builtin:leastshard", "--workload", "types", "--rounds", "3", "--shards", "12", "--event", "2 join d",
				"--event", "2 slow a factor=2", "--event", "2 fail a share=0.5"}},
		"strategy compare": {{"builtin:hash", "builtin:hash", "--workload", "waiting", "--rounds", "2"}},
		"strategy profile": {{filepath.Join("..", "..", "host", "testdata", "guests", "leastshard.wasm"), "--op",
			"rebalance", "--input", input}},
		"strategy backtest": {{asked, "builtin:leastshard"}},
		"strategy replay":   {{data}, {data, "--list"}, {data, "--export", filepath.Join(dir, "calls.rec")}},
		"strategy keygen":   {{"--out", filepath.Join(dir, "another.pem")}},
		"strategy sign":     {{module, "--key", signer}},
		"strategy list":     {live},
		"strategy swap":     {at("counter", "builtin:hash")},
		"strategy shadow":   {at("counter", "builtin:hash"), at("counter")},
		"strategy promote":  {at("counter")}, // the shadow of the line before
		"strategy rollback": {at("counter")},
		"service list":      {live},
		"service stats":     {at("counter")},
		"service swap":      {at("counter", "--from-config")},
		"service shadow":    {at("counter")},
		"service promote":   {at("counter")},
		"service rollback":  {at("counter")},
		"entity start":      {at("counter", "a")},
		"entity tell":       {at("counter", "a", "{}")},
		"router list":       {live},
		"router tell":       {at("work", "{}")},
		"tls ca":            {{"--out", dir}},
		"tls cert":          {{"--ca", dir, "--name", "a"}},
	}
	doc, err := os.ReadFile(filepath.Join("..", "..", "docs", "reference", "cli.md"))
	require.NoError(t, err)
	var rows []string
	for _, m := range regexp.MustCompile("(?m)^\\| (`[^|]+`) \\| `(\\{.*\\})` \\|$").FindAllStringSubmatch(string(doc),
		-1) {
		for command := range strings.SplitSeq(m[1], ", ") {
			command = strings.Trim(command, "`")
			rows = append(rows, command)
			require.NotEmpty(t, lines[command], "%s: give the test a command line", command)
			var got shape
			for _, line := range lines[command] {
				var out, errs bytes.Buffer
				run(append(append(strings.Fields(command), "--json"), line...), strings.NewReader(""), &out, &errs)
				warns := []string{
					"strategy swap", "strategy shadow", "service swap", "service promote", "service rollback",
				}
				if !slices.Contains(warns, command) { // their warnings are on stderr too
					require.Empty(t, errs.String(), command)
				}
				text := out.String()
				// the keys are the strategy's
				if command == "strategy describe" || strings.Contains(text, `"drift": `) {
					text = regexp.MustCompile(`"(threshold|max_moves|max_moves_share)": `).ReplaceAllString(text,
						`"KEY": `)
				}
				text = regexp.MustCompile(`"shares": \{[^}]*\}`).ReplaceAllString(text, `"shares": {"NODE": 1}`)
				got.read(t, json.NewDecoder(strings.NewReader(text)))
			}
			assert.Equal(t, m[2], got.String(), command)
		}
	}
	// theirs is that of node.toml, of the entity, of the routee; cluster adopt needs a database, and is tested in e2e
	own := []string{
		"config show", "entity ask", "entity watch", "entity log", "entity export", "entity revert",
		"entity upgrade", "router ask",
		"cluster adopt", "entity repurge",
	}
	var without []string
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
		if name := strings.TrimPrefix(cmd.CommandPath(), "drover "); cmd.Flags().Lookup("json") != nil &&
			!slices.Contains(own, name) {
			assert.Contains(t, rows, name, "add its JSON to docs/reference/cli.md")
		} else if !cmd.HasSubCommands() && !slices.Contains(own, name) {
			without = append(without, name)
		}
	}
	walk(newRootCommand())
	want := []string{"config example", "dev", "run", "tls copy", "worker route", "worker run", "worker supervise"}
	assert.Equal(t, want, without, "docs/reference/cli.md lists those without --json, unless they are hidden")
}
