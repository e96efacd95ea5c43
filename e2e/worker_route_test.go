//go:build linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/websocket"

	"github.com/droverhq/drover/worker"
)

// serverEnv makes the test binary a worker that serves HTTP. Its value is "NAME ADDRESS NODE".
const serverEnv = "DROVER_E2E_SERVER"

// runServer answers with its name, and on a WebSocket sends it once. It logs the body of each request that it runs.
func runServer() int {
	args := strings.Fields(os.Getenv(serverEnv))
	w, err := worker.New(worker.Config{Type: workerType, Name: args[0], Address: args[1], Addresses: args[2:]})
	l, listenErr := net.Listen("tcp", args[1])
	if err := errors.Join(err, listenErr); err != nil {
		fmt.Println(err)
		return 1
	}
	go http.Serve(l, http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		shard, release, err := w.Acquire(r.Header.Get("Drover-Key"))
		if err != nil {
			rw.WriteHeader(http.StatusMisdirectedRequest)
			return
		}
		defer release()
		if r.Header.Get("Upgrade") != "" {
			websocket.Handler(func(c *websocket.Conn) {
				websocket.Message.Send(c, args[0])
				<-shard.Done()
			}).ServeHTTP(rw, r)
			return
		}
		body, _ := io.ReadAll(r.Body)
		fmt.Printf("ran %s\n", body)
		io.WriteString(rw, args[0])
	}))
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := w.Run(ctx); err != nil {
		fmt.Println(err)
		return 1
	}
	<-time.After(time.Second) // as the manual says
	return 0
}

// One of three servers behind the router is replaced under load. Each request runs once, and a WebSocket follows its
// key.
func TestWorkerRoute(t *testing.T) {
	beside(t)
	const keys = 64
	w := newWrappers(t, 12, "worker.expect = 3")
	spawn := func(name string, cmd *exec.Cmd) *node {
		p := &node{c: w.group, name: name, dir: t.TempDir()}
		p.spawn(cmd)
		w.group.nodes = append(w.group.nodes, p)
		return p
	}
	servers := map[string]*node{}
	startServer := func(name string) {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s %s %s", serverEnv, name, freeAddress(t), w.node.http))
		servers[name] = spawn(name, cmd)
	}
	for _, name := range []string{"s1", "s2", "s3"} {
		startServer(name)
	}
	address := freeAddress(t)
	router := spawn("router", exec.Command(drover, "worker", "route", workerType, "--address", w.node.http,
		"--listen", address, "--key", "path:/k/{key}"))
	caller := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: keys}, Timeout: patience}
	post := func(key int64, body string) (server string, err error) {
		res, err := caller.Post(fmt.Sprintf("http://%s/k/%d", address, key%keys), "", strings.NewReader(body))
		if err != nil {
			return "", err
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		if res.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %s", res.Status, text)
		}
		return string(text), err
	}
	awaitServer := func(name string) {
		var key int64
		w.until(name+" serves", func() bool {
			key++
			server, _ := post(key, "probe")
			return server == name
		})
	}
	for name := range servers {
		awaitServer(name)
	}
	connect := func() (socket *websocket.Conn, server string) {
		socket, err := websocket.Dial("ws://"+address+"/k/0", "", "http://"+address)
		require.NoError(t, err)
		t.Cleanup(func() { socket.Close() })
		require.NoError(t, socket.SetDeadline(time.Now().Add(patience)))
		require.NoError(t, websocket.Message.Receive(socket, &server))
		return socket, server
	}
	socket, old := connect()

	var sent atomic.Int64
	var load sync.WaitGroup
	var longest [8]time.Duration
	loading, endLoad := context.WithCancel(t.Context())
	defer load.Wait()
	defer endLoad()
	for i := range longest {
		load.Go(func() {
			for pace := time.Tick(5 * time.Millisecond); loading.Err() == nil; <-pace {
				n, began := sent.Add(1), time.Now()
				_, err := post(n, fmt.Sprint("request-", n))
				assert.NoError(t, err)
				longest[i] = max(longest[i], time.Since(began))
			}
		})
	}
	startServer("s4")
	awaitServer("s4")
	servers[old].signal(syscall.SIGTERM)
	require.ErrorIs(t, websocket.Message.Receive(socket, new(string)), io.EOF)
	_, successor := connect()
	assert.NotEqual(t, old, successor)
	require.Zero(t, servers[old].awaitEnd())
	endLoad()
	load.Wait()
	judge(t, fmt.Sprintf("the longest of %d requests", sent.Load()), slices.Max(longest[:]), time.Second/2)
	runs := 0
	for _, p := range servers {
		log, err := os.ReadFile(filepath.Join(p.dir, "node.log"))
		require.NoError(t, err)
		runs += strings.Count(string(log), "ran request-")
	}
	assert.EqualValues(t, sent.Load(), runs)
	router.terminate()
}
