package service

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	goservice "github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/testkit/conformance"
	"github.com/droverhq/drover/sharding"
)

// TestServiceProcess is the service that exec: starts. It replies with its process ID.
func TestServiceProcess(t *testing.T) {
	if os.Getenv("DROVER_TEST_SERVICE") == "" {
		t.Skip("only runs as a child process")
	}
	require.NoError(t, goservice.ListenAndServe(context.Background(), kindThatReplies(os.Getpid)))
}

func kindThatReplies(reply func() int) sharding.Kind {
	do := durable.Command[int, durable.None, int]{Name: "do"}
	return durable.New("impure", durable.Options[int]{}, durable.On(do,
		func(*int, *durable.Turn, durable.None) (int, error) { return reply(), nil }))
}

func serveKind(t *testing.T, kind sharding.Kind, options ...goservice.Option) string {
	handler, err := goservice.NewHandler(kind, append(options, goservice.WithLogger(slog.New(slog.DiscardHandler)))...)
	require.NoError(t, err)
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func develop(stdin string, args ...string) (code int, output string) {
	var out bytes.Buffer
	root := command.NewGroup("drover", "", NewCommand())
	both := &syncWriter{w: &out}
	code = command.Execute(root, append([]string{"service"}, args...), strings.NewReader(stdin), both, both)
	return code, out.String()
}

func tempFile(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestRunShowsFollowUpWork(t *testing.T) {
	url := serveKind(t, conformance.Kind())
	code, out := develop("# a comment\n{\"send\":\"b\"}\n{\"charge\":2}\nother/b {\"arm\":60000}\nwait 1h\n",
		"run", url, "--with", "other="+url, "--effects", "--state", `{"n":10}`, "--state-version", "1", "--now",
		"1970-01-01T00:00:00Z")
	assert.Zero(t, code)
	assert.Equal(t, `conformance/a: send "b"
  reply null
  state {"count":10,"notes":[]}
  send other/b: add 1, then sent
other/b: add 1
  reply 1
  state {"count":1,"notes":[]}
conformance/a: answer sent {"value":1}
  reply null
  state {"count":11,"notes":[]}
conformance/a: charge 2
  reply null
  effect charge 2, then sent
conformance/a: answer sent {"value":4}
  reply null
  state {"count":15,"notes":[]}
other/b: arm 60000
  reply null
  alarm ring in 1m0s
other/b: alarm ring 7
  reply null
  state {"count":8,"notes":[]}
`, out)
	_, out = develop("", "run", url, `{"charge":2}`)
	assert.NotContains(t, out, "answer", "effects are real, so they need --effects")
	for step, want := range map[string]int{
		`{"refuse":1}`: 0, `{"fail":1}`: 1, `{"nope":1}`: 1, `add`: 2, `{}`: 2, `{"add":1,"get":1}`: 2, `wait -1s`: 2,
	} {
		code, out := develop("", "run", url, step)
		assert.Equal(t, want, code, "%s: %s", step, out)
	}
}

func TestCheckFindsProblems(t *testing.T) {
	const secret = "a secret that is long enough for a test"
	secrets := tempFile(t, "secrets", secret+"\n")
	guarded := serveKind(t, conformance.Kind(), goservice.WithSecrets([]byte(secret)))
	lax := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); bytes.Contains(body, []byte("describe")) {
			fmt.Fprint(w, `{"v":1,"name":"lax\u001b[2J","version":1}`)
		} else {
			fmt.Fprint(w, `{"entities":[{"turns":[{"reply":1}]}]}`)
		}
	}))
	defer lax.Close()
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{guarded, "--secret-file", secrets}, 0, "version:  2\nreads:    get, peek\nok\n"},
		{[]string{guarded}, 1, "401"},
		{[]string{lax.URL}, 1, `an unknown alarm must be answered with "bad", and got reply 1`},
		{[]string{lax.URL, "--secret-file", secrets}, 1, "it answers an unsigned call"},
		{[]string{"missing.wasm"}, 1, "hint: name a .wasm file"},
		{[]string{"exec:"}, 2, "has no command"},
		{[]string{guarded, "--memory", "1"}, 2, "--memory"},
	} {
		code, out := develop("", append([]string{"check"}, c.args...)...)
		assert.Equal(t, c.code, code, out)
		assert.Contains(t, out, c.want)
		assert.NotContains(t, out, "\x1b")
	}
}

func TestTestFindsImpureServices(t *testing.T) {
	t.Setenv("DROVER_TEST_SERVICE", "1")
	file := tempFile(t, "one.toml", "[[step]]\ncommand = \"do\"\nexpect.exists = false\n")
	var calls atomic.Int64
	code, out := develop("", "test", serveKind(t, kindThatReplies(func() int { return int(calls.Add(1)) })), file)
	assert.Equal(t, 1, code)
	assert.Contains(t, out,
		"repeated: impure/a: do: the outcome differs\n  first: {\"reply\":1}\n  again: {\"reply\":2}")

	code, out = develop("", "test", "exec:"+os.Args[0]+" -test.run=^TestServiceProcess$", filepath.Dir(file))
	assert.Equal(t, 1, code)
	assert.Contains(t, out, "one.toml: after a restart: impure/a: do: the outcome differs")

	code, out = develop("", "test", "exec:"+os.Args[0]+" -test.run=^$", file)
	assert.Equal(t, 1, code)
	assert.Contains(t, out, "before it printed")

	code, out = develop("", "test", "cart.wasm", t.TempDir())
	assert.Equal(t, 2, code)
	assert.Contains(t, out, "has no .toml files")
}

func TestNewWritesAProjectOnce(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "my-cart")
	code, out := develop("", "new", dir, "--lang", "go")
	require.Zero(t, code, out)
	assert.Contains(t, out, "drover entity ask my-cart ada")
	assert.FileExists(t, filepath.Join(dir, "drover", "go.mod"))
	for want, args := range map[string][]string{
		"choose another name": {dir, "--lang", "go"},
		"--lang is miss":      {dir},
		"choose one of":       {dir, "--lang", "cobol"},
		"not a valid serv":    {dir + "'", "--lang", "go"},
	} {
		code, out := develop("", append([]string{"new"}, args...)...)
		assert.NotZero(t, code)
		assert.Contains(t, out, want)
	}
}

func TestRunShowsWrites(t *testing.T) {
	code, out := develop("", "run", serveKind(t, conformance.Kind()), `{"entries":[{"op":"bump","key":"a"}]}`,
		`{"entries":[{"op":"bump","key":"a"},{"op":"delete","key":"\n"}]}`)
	assert.Zero(t, code)
	assert.Contains(t, out, `  set cards "a": {"n":2}`+"\n"+`  delete items "\n"`)
}
