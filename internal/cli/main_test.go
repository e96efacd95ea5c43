package cli

import (
	"errors"
	"flag"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/httpapi/httpapitest"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/pagetest"
	"github.com/droverhq/drover/sharding"
)

func TestMain(m *testing.M) {
	testscript.Main(ownCaches{m}, map[string]func(){"drover": Main})
}

// ownCaches runs the tests with a cache of compiled strategies that is theirs together and empty at first. Go keeps
// its own, below the same folder unless told.
type ownCaches struct{ m *testing.M }

func (o ownCaches) Run() int {
	compiled, err := exec.Command("go", "env", "GOCACHE").Output()
	dir, err2 := os.MkdirTemp("", "drover-test-cache")
	if err := errors.Join(err, err2, os.Setenv("GOCACHE", strings.TrimSpace(string(compiled))),
		os.Setenv("XDG_CACHE_HOME", dir)); err != nil {
		panic(err)
	}
	code := o.m.Run()
	if err := os.RemoveAll(dir); err != nil {
		panic(err)
	}
	return code
}

// TestScripts runs the command-line stories in testdata/script: one story a file, prose first.
func TestScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script",
		RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			env.Setenv("XDG_CACHE_HOME", os.Getenv("XDG_CACHE_HOME"))
			return startNodes(env)
		},
	})
}

// startNodes gives each script nodes to talk to: SERVER is a small cluster that never changes by itself, GUARDED wants
// a token, BROKEN fails, WAITING is not ready, NOBODY is an address where nothing listens, FOREIGN one where something
// else does.
func startNodes(env *testscript.Env) error {
	open := config.Default().HTTP
	guarded := open
	guarded.AdminToken, guarded.ReadToken = "admin-0123456789", "read-0123456789ab"
	quiet := slog.New(slog.DiscardHandler)
	for name, handler := range map[string]http.Handler{
		"SERVER":  httpapi.New(open, &httpapitest.Node{}, "v1", quiet),
		"GUARDED": httpapi.New(guarded, &httpapitest.Node{}, "v1", quiet),
		"BROKEN":  httpapi.New(open, &httpapitest.Node{Err: sharding.ErrUnavailable, NoLeader: true}, "v1", quiet),
		"WAITING": httpapi.New(open, &httpapitest.Node{NotReady: true}, "v1", quiet),
		"FOREIGN": http.NotFoundHandler(),
		"NOBODY":  nil,
	} {
		server := httptest.NewServer(handler)
		env.Setenv(name, server.URL)
		if handler == nil {
			server.Close()
			continue
		}
		env.Defer(server.Close)
	}
	return nil
}

var update = flag.Bool("update", false, "rewrite the tables of commands in docs/reference/cli.md")

// The tables of docs/reference/cli.md have every command, with the text and in the order of the help.
func TestEveryCommandIsDocumented(t *testing.T) {
	var rows []pagetest.Row
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		assert.NotEmpty(t, cmd.Short, cmd.CommandPath())
		for _, section := range slices.Concat(cmd.Groups(), []*cobra.Group{{}}) {
			for _, sub := range cmd.Commands() {
				if sub.GroupID == section.ID {
					walk(sub)
				}
			}
		}
		if !cmd.HasSubCommands() && !cmd.Hidden {
			name := strings.TrimPrefix(cmd.CommandPath(), "drover ")
			rows = append(rows, pagetest.Row{Key: name, Text: "| `" + name + "` | " + cmd.Short + " |"})
		}
	}
	walk(newRootCommand())
	// Cobra adds this command when it runs.
	rows = append(rows, pagetest.Row{Key: "completion", Text: "| `completion` | Generate shell completion |"})
	require.NoError(t, pagetest.CheckTables("../../docs/reference/cli.md", "| Command | Description |", rows, *update))
}

// The help of the large groups lists every command under a task, and begins with the everyday ones.
func TestHelpGroupsCommandsByTask(t *testing.T) {
	for name, everyday := range map[string]string{"cluster": "members", "entity": "ask", "strategy": "test"} {
		group, _, err := newRootCommand().Find([]string{name})
		require.NoError(t, err)
		for _, sub := range group.Commands() {
			assert.True(t, group.ContainsGroup(sub.GroupID), "put %s into a command.NewSection", sub.CommandPath())
		}
		help, _ := drover(t, 0, name, "--help")
		require.Greater(t, len(group.Groups()), 1, name)
		first, _, found := strings.Cut(help, group.Groups()[1].Title)
		require.True(t, found, help)
		assert.Contains(t, first, "\n  "+everyday+" ")
	}
}
