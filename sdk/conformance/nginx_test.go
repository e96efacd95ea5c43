package conformance_test

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/node"
)

// The manual's configuration delivers every ID, and streams batches. With a final slash, calls fail instead of going
// astray.
func TestClientsBehindNginx(t *testing.T) {
	if _, err := exec.LookPath("nginx"); err != nil || testing.Short() || *target != "" {
		t.Skip("nginx is not installed, or -short or -service is set")
	}
	page, err := os.ReadFile("../../docs/operations/networking.md")
	require.NoError(t, err)
	recipe := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindStringSubmatch(string(page))[1]
	recipe = regexp.MustCompile(`10\.0\.0\.\d:8080`).ReplaceAllString(recipe, startNode(t))
	proxy := startNginx(t, recipe)
	decoding := startNginx(t, strings.Replace(recipe, "http://drover;", "http://drover/;", 1))

	batch := `{"id":"slow","message":{"add":1}}` + "\n" + `{"id":"quick","message":{"add":1}}`
	response, err := (&http.Client{Timeout: patient}).Post(proxy+"/entities/counter?timeout=5m", "application/x-ndjson",
		strings.NewReader(batch))
	require.NoError(t, err)
	line, _ := bufio.NewReader(response.Body).ReadString('\n')
	response.Body.Close()
	assert.Contains(t, line, `"quick"`)

	eachClient(t, func(t *testing.T, connect connectFunc) {
		add, addDecoded := connect(proxy), connect(decoding)
		for _, id := range []string{"a b", "a+b", "%41", "a?b#c", "a;b"} {
			assert.Equal(t, strconv.Quote(id), add(id, patient))
			assert.Equal(t, strconv.Quote(id), addDecoded(id, patient))
		}
		for _, id := range []string{".", "..", "a/b", "/a", "b/../a", "../counter/a"} {
			assert.Equal(t, strconv.Quote(id), add(id, patient))
			assert.Equal(t, "rejected", addDecoded(id, patient), id)
		}
	})
}

// startNode returns the address of a node whose entities reply with their ID, except "slow", which hangs. The node
// advertises an address that turns requests away, so clients stay with the proxy.
func startNode(t *testing.T) string {
	kind := durable.New("id", durable.Options[int]{}, durable.Read(durable.Command[int, int, string]{Name: "add"},
		func(_ *int, turn *durable.Turn, _ int) (string, error) {
			if turn.ID() == "slow" {
				<-t.Context().Done()
			}
			return turn.ID(), nil
		}))
	c := node.DefaultConfig()
	c.Name, c.DataDir, c.Types = "a", filepath.Join(t.TempDir(), "a"), []node.Type{node.NewType("counter", "id")}
	c.Gossip.Bind, c.Transport.Bind, c.HTTP.Address = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	c.HTTP.Advertise = mockNode(t, nil, http.NotFound).Listener.Addr().String()
	c.Types[0].Shards, c.Types[0].Budget, c.Types[0].Persistence = 1, time.Minute, config.PersistEmbedded
	started, stopped := make(chan string, 1), make(chan struct{})
	n, err := node.New(c, node.Options{
		Logger: slog.New(slog.DiscardHandler), Started: func(a node.Addresses) { started <- a.HTTP },
	}, kind)
	require.NoError(t, err)
	go func() {
		defer close(stopped)
		assert.NoError(t, n.Run(t.Context()))
	}()
	t.Cleanup(func() { <-stopped })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	require.NoError(t, n.WaitReady(ctx))
	return <-started
}

// startNginx returns the URL of a proxy.
func startNginx(t *testing.T, recipe string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0") // reserves the port, which nginx takes on another loopback address
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	address := strings.Replace(l.Addr().String(), "127.0.0.1", "127.0.0.80", 1)
	require.Contains(t, recipe, "listen 8000")
	recipe = strings.Replace(recipe, "listen 8000", "listen "+address, 1)
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		recipe += kind + "_temp_path temp;"
	}
	dir := t.TempDir()
	text := fmt.Appendf(nil, "daemon off; master_process off; pid pid; error_log stderr; events {} "+
		"http { access_log off; %s }", recipe)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "conf"), text, 0o600))
	cmd := exec.CommandContext(t.Context(), "nginx", "-e", "stderr", "-p", dir, "-c", "conf")
	cmd.Stderr = t.Output()
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	require.Eventually(t, func() bool {
		c, err := net.Dial("tcp", address)
		return err == nil && c.Close() == nil
	}, patient, 10*time.Millisecond)
	return "http://" + address
}
