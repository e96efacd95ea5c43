// Package conformance_test runs cases.json against the conformance service of every library. See README.md.
package conformance_test

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/service"
	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/launch"
	"github.com/droverhq/drover/internal/service/module"
	"github.com/droverhq/drover/internal/service/remote"
	"github.com/droverhq/drover/internal/service/scenario"
	"github.com/droverhq/drover/internal/testkit/conformance"
)

var (
	target     = flag.String("service", "", "test only this URL or .wasm file")
	secretFile = flag.String("secrets", "", "the secret file of the service at the URL")
	goModule   = flag.Bool("go-module", false, "also build and test the Go service for wasip1")
)

var testSecrets = [][]byte{[]byte("the first secret of the test"), []byte("the second secret of the test")}

func TestGivenService(t *testing.T) {
	switch {
	case *target == "":
		t.Skip("no -service")
	case !strings.Contains(*target, "://"):
		testModule(t, *target)
	case *secretFile == "":
		testURL(t, *target, nil)
	default:
		secrets, err := remote.SecretFile(nil, "", *secretFile)
		require.NoError(t, err)
		testURL(t, *target, secrets())
	}
}

func TestLibraries(t *testing.T) {
	if *target != "" {
		t.Skip("-service is set")
	}
	t.Run("go", func(t *testing.T) {
		serve := func(options ...service.Option) string {
			var output bytes.Buffer
			t.Cleanup(func() { assert.NotContains(t, output.String(), cancelledID) })
			log := slog.New(slog.NewTextHandler(&output, nil))
			handler, err := service.NewHandler(conformance.Kind(), append(options,
				service.WithRelease(conformance.Release), service.WithLogger(log))...)
			require.NoError(t, err)
			server := httptest.NewServer(handler)
			t.Cleanup(server.Close)
			return server.URL
		}
		testURL(t, serve(service.WithSecrets(testSecrets...)), testSecrets)
		testWebPage(t, serve())
	})
	t.Run("go-module", func(t *testing.T) {
		if !*goModule {
			t.Skip("no -go-module: it takes long to build and to compile")
		}
		path := filepath.Join(t.TempDir(), "conformance.wasm")
		build := exec.Command("go", "build", "-buildmode=c-shared", "-o", path,
			"../../internal/testkit/conformance/guest")
		build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
		out, err := build.CombinedOutput()
		require.NoError(t, err, "%s", out)
		testModule(t, path)
	})
	t.Run("rust", func(t *testing.T) { testModule(t, "../rust/conformance/conformance.wasm") })
	t.Run("assemblyscript", func(t *testing.T) { testModule(t, "../assemblyscript/conformance/conformance.wasm") })
	t.Run("python", func(t *testing.T) {
		testProcess(t, "../python", []string{"PYTHONPATH=."}, "python3", "-B", "conformance/service.py")
	})
	t.Run("typescript", func(t *testing.T) { testProcess(t, "../typescript", nil, "node", "conformance/service.js") })
}

func testProcess(t *testing.T, dir string, env []string, command ...string) {
	if os.Getenv("ALL_LANGUAGES") == "" {
		t.Skip("ALL_LANGUAGES is not set")
	}
	file := filepath.Join(t.TempDir(), "secrets")
	require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, "\uFEFF%s\r\n#\r\n%s\r\n", testSecrets[0], testSecrets[1]),
		0o600))
	url := start(t, dir, env, file, command)
	testURL(t, url, testSecrets)
	testWebPage(t, start(t, dir, env, "", command))
	t.Run("development mode", func(t *testing.T) {
		code, err := remote.New(remote.Config{URL: start(t, dir, append(env, "DROVER_DEV=1"), "", command)})
		require.NoError(t, err)
		defer code.Close()
		testCases(t, code, false)
		assert.NotNil(t, forget(t, code).Failed)
	})
	code, err := remote.New(remote.Config{URL: url, Secrets: func() [][]byte { return testSecrets }})
	require.NoError(t, err)
	defer code.Close()
	assert.Equal(t, contract.Outcome{Reply: []byte("[null]")}, forget(t, code))
}

// forget runs a turn that changes the copy of an entry, and does not set it.
func forget(t *testing.T, code contract.Code) contract.Outcome {
	cards := &contract.Collection{Count: 1, Entries: []contract.Item{{Key: "a", Value: []byte(`{"n":1}`)}}}
	entities := []*contract.Entity{{
		ID: "a", Collections: map[string]*contract.Collection{"cards": cards},
		Turns: []contract.Turn{{Command: "entries", Message: []byte(`[{"op":"forget","key":"a"}]`)}},
	}}
	body, err := code.Call(t.Context(), contract.AppendTurns(nil, "conformance", entities))
	require.NoError(t, err)
	results, invalid, err := contract.DecodeResults(body, entities)
	require.NoError(t, err)
	require.Empty(t, invalid)
	return results[0].Turns[0]
}

// start runs a service with a secret file, which may be "", and returns its URL.
func start(t *testing.T, dir string, env []string, file string, command []string) string {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	var output bytes.Buffer
	process, err := launch.Start(ctx,
		launch.Config{Command: command, Dir: dir, Env: append(env, "DROVER_SECRET_FILE="+file), Output: &output})
	if err != nil {
		t.Fatalf("%v\n%s", err, &output)
	}
	t.Cleanup(func() {
		process.Stop()
		assert.NotContains(t, output.String(), cancelledID)
		if t.Failed() {
			t.Logf("output of the service:\n%s", &output)
		}
	})
	return process.URL
}

func testModule(t *testing.T, path string) {
	wasm, err := os.ReadFile(path)
	require.NoError(t, err)
	runtime, err := host.NewRuntime(t.Context(), host.Options{})
	require.NoError(t, err)
	defer runtime.Close(t.Context())
	code, err := module.Open(t.Context(), runtime, wasm, module.Limits{Budget: time.Minute})
	require.NoError(t, err)
	defer code.Close()
	testCases(t, code, true)
}

func testURL(t *testing.T, url string, secrets [][]byte) {
	code, err := remote.New(remote.Config{URL: url, Secrets: func() [][]byte { return secrets }})
	require.NoError(t, err)
	defer code.Close()
	t.Run("invalid requests", func(t *testing.T) { testInvalidRequests(t, url, secrets) })
	t.Run("web page", func(t *testing.T) { testWebPage(t, url) })
	if secrets != nil {
		t.Run("signatures", func(t *testing.T) { testSignatures(t, url, secrets) })
	}
	t.Run("unstorable result", func(t *testing.T) { testUnstorableResult(t, code) })
	t.Run("cancellation", func(t *testing.T) { testCancellation(t, code) })
	t.Run("newer state", func(t *testing.T) { testNewerState(t, code) })
	t.Run("release", func(t *testing.T) { testRelease(t, code) })
	testCases(t, code, false)
}

func testCases(t *testing.T, code contract.Code, isModule bool) {
	text, err := os.ReadFile("cases.json")
	require.NoError(t, err)
	var cases []struct {
		Name, Reason        string
		Request, Answer, Or json.RawMessage
		HTTP, Error         bool
	}
	require.NoError(t, json.Unmarshal(text, &cases))
	require.NotEmpty(t, cases)
	t.Run("random operations on collections", func(t *testing.T) { testCollections(t, code) })
	for _, c := range cases {
		if c.HTTP && isModule {
			continue
		}
		t.Run(c.Name, func(t *testing.T) {
			answer, err := code.Call(t.Context(), c.Request)
			if c.Error {
				var status *remote.StatusError
				require.ErrorAs(t, err, &status, "answer: %s", answer)
				assert.Equal(t, c.Reason, status.Cause.Name(), contract.ReasonHeader)
				return
			}
			require.NoError(t, err)
			want, got := normal(t, c.Request, c.Answer), normal(t, c.Request, answer)
			if c.Or != nil && !scenario.EqualJSON(want, got) {
				want = normal(t, c.Request, c.Or)
			}
			assert.True(t, scenario.EqualJSON(want, got), "want: %s\n got: %s", want, answer)
		})
	}
}

// normal decodes an answer as a node does, and removes what the comparison ignores.
func normal(t *testing.T, request, answer []byte) []byte {
	var r contract.Request
	require.NoError(t, json.Unmarshal(request, &r))
	if r.Op != contract.OpTurns {
		return answer
	}
	results, invalid, err := contract.DecodeResults(answer, r.Entities)
	require.NoError(t, err, "%s", answer)
	require.Empty(t, invalid, "%s", answer)
	var entities []any
	for _, result := range results {
		if result.Need != nil {
			entities = append(entities, result.Need)
			continue
		}
		if result.State == nil || result.Turns[len(result.Turns)-1].Delete {
			result.Version, result.State = 0, nil
		}
		var turns []json.RawMessage
		for _, o := range result.Turns {
			turns = append(turns, scenario.Comparable(o))
		}
		entities = append(entities, map[string]any{"version": result.Version, "state": result.State, "turns": turns})
	}
	text, err := json.Marshal(entities)
	require.NoError(t, err)
	return text
}

const describe = `{"v":1,"op":"describe","type":"conformance"}`

func testSignatures(t *testing.T, url string, secrets [][]byte) {
	other := []byte("a secret that the service does not have")
	const accepted, refused = http.StatusOK, http.StatusUnauthorized
	for _, c := range []struct {
		name, header string
		status       int
	}{
		{"first secret", sign(describe, 0, secrets[0]), accepted},
		{"last secret", sign(describe, 0, secrets[len(secrets)-1]), accepted},
		{"second signature", sign(describe, 0, other, secrets[0]), accepted},
		{"two minutes old", sign(describe, -2*time.Minute, secrets[0]), accepted},
		{"missing", "", refused},
		{"only a time", sign(describe, 0), refused},
		{"empty", sign(describe, 0) + ",s=", refused},
		{"malformed", "t=soon,s=xyz", refused},
		{"wrong secret", sign(describe, 0, other), refused},
		{"empty key", sign(describe, 0, nil), refused},
		{"comment as key", sign(describe, 0, []byte("#")), refused},
		{"other body", sign(describe+" ", 0, secrets[0]), refused},
		{"seven minutes old", sign(describe, -7*time.Minute, secrets[0]), refused},
		{"seven minutes ahead", sign(describe, 7*time.Minute, secrets[0]), refused},
	} {
		status, err := post(t, url, c.header, describe)
		require.NoError(t, err, c.name)
		assert.Equal(t, c.status, status, c.name)
	}
}

// A service that gets a newer state names its own version, so that the node tries another replica.
func testNewerState(t *testing.T, code contract.Code) {
	entities := []*contract.Entity{{ID: "a", Version: 3, State: []byte("{}"), Turns: []contract.Turn{{Command: "get"}}}}
	body, err := code.Call(t.Context(), contract.AppendTurns(nil, "conformance", entities))
	require.NoError(t, err)
	results, invalid, err := contract.DecodeResults(body, entities)
	require.NoError(t, err)
	require.Empty(t, invalid)
	assert.Equal(t, 2, results[0].Version)
}

// The response to turns names the release that has run them.
func testRelease(t *testing.T, code contract.ReleaseNamer) {
	entities := []*contract.Entity{{ID: "a", Turns: []contract.Turn{{Command: "get"}}}}
	_, release, err := code.CallRelease(t.Context(), contract.AppendTurns(nil, "conformance", entities))
	require.NoError(t, err)
	assert.Equal(t, conformance.Release, release)
}

// A browser sends a text/plain POST to any address without asking first.
func testWebPage(t *testing.T, url string) {
	for _, origin := range []string{"https://shop.example", "null"} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(describe))
		require.NoError(t, err)
		request.Header = http.Header{"Content-Type": {"text/plain"}, "Origin": {origin}}
		response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
		require.NoError(t, err)
		response.Body.Close()
		assert.Contains(t, []int{http.StatusUnauthorized, http.StatusForbidden}, response.StatusCode, origin)
	}
}

func testInvalidRequests(t *testing.T, url string, secrets [][]byte) {
	for _, body := range []string{"", "garbage", "null", "[]", "{}", describe[:20], "\xff\xfe"} {
		status, err := post(t, url, sign(body, 0, secrets...), body)
		require.NoError(t, err, "%q", body)
		assert.Equal(t, http.StatusBadRequest, status, "%q", body)
	}
	large := describe + strings.Repeat(" ", contract.MaxBody+1-len(describe))
	if status, err := post(t, url, sign(large, 0, secrets...), large); err == nil { // or it has closed the connection
		assert.Equal(t, http.StatusRequestEntityTooLarge, status)
	}
}

func sign(body string, offset time.Duration, secrets ...[]byte) string {
	at := time.Now().Add(offset).Unix()
	header := fmt.Sprintf("t=%d", at)
	for _, secret := range secrets {
		mac := hmac.New(sha256.New, secret)
		fmt.Fprintf(mac, "%d.%s", at, body)
		header += fmt.Sprintf(",s=%x", mac.Sum(nil))
	}
	return header
}

func post(t *testing.T, url, signature, body string) (status int, err error) {
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(body))
	require.NoError(t, err)
	request.Header.Set("Content-Type", "application/json")
	if signature != "" {
		request.Header.Set(remote.Header, signature)
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return response.StatusCode, err
}
