//go:build unix

package cli

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
)

// answering returns the URL of a server that has one answer to every request.
func answering(t *testing.T, status int, body string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestExitCodesOfBackupsAndRevert(t *testing.T) {
	const revert = "entity revert t --written-by 2"
	for _, c := range []struct {
		line, reply string
		code        int
	}{
		{"cluster backups", `{"to":"d","every":"1h","warnings":["w"]}`, 0},
		{"cluster backups", `{"to":"d","every":"1h","warnings":["w"],"failing":true}`, command.ExitFailure},
		{revert, `{"releases":["2"],"entities":[{"id":"a","outcome":"no-earlier-state"}]}`, 0},
		{revert, `{"releases":["2"],"entities":[{"id":"a","outcome":"conflict"}]}`, command.ExitFailure},
	} {
		for _, format := range []string{"", " --json"} {
			args := strings.Fields(c.line + format + " --address " + answering(t, http.StatusOK, c.reply))
			assert.Equal(t, c.code, run(args, nil, io.Discard, io.Discard), "%s%s: %s", c.line, format, c.reply)
		}
	}
}

func TestRevertPassesOnItsEtag(t *testing.T) {
	etags := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			etags <- r.URL.Query().Get("if_match")
		}
		io.WriteString(w, "{}")
	}))
	defer server.Close()
	revert := func(args string) int {
		return run(strings.Fields("entity revert --address "+server.URL+" t "+args), nil, io.Discard, io.Discard)
	}
	if assert.Zero(t, revert("x --number 1 --if-match none")) {
		assert.Equal(t, "none", <-etags)
	}
	assert.Equal(t, command.ExitUsage, revert("x --number 1 --if-match="))
	assert.Equal(t, command.ExitUsage, revert("--written-by 2 --if-match none"))
}

func TestHintAfterARefusalByS3(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
	t.Setenv("AWS_REGION", "us-east-1")
	endpoint := answering(t, http.StatusForbidden, "<Error><Code>SignatureDoesNotMatch</Code></Error>")
	file := archive(t)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/cluster/backups" { // asks for the recipients
			io.WriteString(w, "{}")
		} else {
			w.Write(file)
		}
	}))
	defer node.Close()
	for _, line := range []string{"cluster backup", "cluster restore", "entity export t --from"} {
		var out bytes.Buffer
		args := strings.Fields(line + " s3://bucket/p --endpoint " + endpoint + " --address " + node.URL)
		assert.Equal(t, command.ExitFailure, run(args, nil, io.Discard, &out))
		assert.Contains(t, out.String(), "AWS_SECRET_ACCESS_KEY", line)
	}
}

// A signal ends an import that waits for the node, or for its input.
func TestSignalDuringAnImport(t *testing.T) {
	for _, waitsForInput := range []bool{false, true} {
		var batches atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if io.Copy(io.Discard, r.Body); batches.Add(1) == 1 {
				io.WriteString(w, `{"created":1000}`)
				return
			}
			syscall.Kill(syscall.Getpid(), syscall.SIGTERM)
			<-r.Context().Done()
		}))
		in, input := io.Pipe()
		go func() {
			if waitsForInput {
				io.WriteString(input, "{}\n")
				syscall.Kill(syscall.Getpid(), syscall.SIGTERM)
			} else {
				io.WriteString(input, strings.Repeat("{}\n", 2*spec.MaxImportFailures))
			}
		}()
		var out bytes.Buffer
		code := run([]string{"entity", "import", "t", "-", "--address", server.URL}, in, io.Discard, &out)
		assert.Equal(t, command.ExitFailure, code)
		assert.Contains(t, out.String(), map[bool]string{false: "1000 lines", true: "0 lines"}[waitsForInput])
		assert.Equal(t, !waitsForInput, strings.Contains(out.String(), "more may have been stored"), out.String())
		in.Close()
		server.Close()
	}
}

func TestHintForAnOwnerOfAnOlderRelease(t *testing.T) {
	const cause = "the release of the entity's owner does not know operation 6: upgrade it" // as v0.5.0 says it
	for line, reply := range map[string]string{
		"import t - --log": `{"rejected":1,"failures":[{"line":1,"outcome":"rejected","detail":"` + cause + `"}]}`,

		"reset-clock t --all --alarms keep": `{"entities":[{"id":"a","error":"` + cause + `"}]}`,
	} {
		var out bytes.Buffer
		args := strings.Fields("entity " + line + " --address " + answering(t, http.StatusOK, reply))
		assert.Equal(t, command.ExitFailure, run(args, strings.NewReader("{}\n"), io.Discard, &out))
		assert.Contains(t, out.String(), "drover cluster upgrade", line)
		assert.NotContains(t, out.String(), "correct the file", line)
	}
}
