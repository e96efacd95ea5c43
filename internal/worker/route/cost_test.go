//go:build unix

package route

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/net/forward"
)

const proxyEnv, backendEnv = "ROUTE_TEST_PROXY", "ROUTE_TEST_BACKEND"

// BenchmarkCost compares the router's processor time with that of a bare ReverseProxy, and of one with a buffer pool.
// Each has its own process, so clients and server do not count, and they take requests in turns. Run it with
// -benchtime 40000x. With ROUTE_TEST_PROFILE=FILE, the router writes a profile.
func BenchmarkCost(b *testing.B) {
	if kind := os.Getenv(proxyEnv); kind != "" {
		runProxy(b, kind, os.Getenv(backendEnv))
		return
	}
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.FormValue("after") {
		case "":
			w.Write(make([]byte, 256))
		case "0":
			fmt.Fprintf(w, `{"shards":1,"revision":1,"nodes":[{"address":%q}],
				"changes":{"shards":[{"epoch":1}],"addresses":[%[1]q]}}`, r.Host)
		default:
			<-r.Context().Done()
		}
	}))
	defer backend.Close()
	kinds := []string{"router", "bare", "pooled"}
	var addresses []string
	var stops []func() float64
	for _, kind := range kinds {
		address, stop := startProxy(b, kind, backend.Listener.Addr().String())
		addresses, stops = append(addresses, address), append(stops, stop)
	}
	const clients, each = 16, 25
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}}
	rounds := b.N/(clients*each) + 1
	for round := range rounds * len(kinds) {
		var all sync.WaitGroup
		for range clients {
			all.Go(func() {
				for i := range each {
					res, err := client.Get(fmt.Sprintf("http://%s/k/user-%d", addresses[round%len(kinds)], i))
					if assert.NoError(b, err) {
						io.Copy(io.Discard, res.Body)
						res.Body.Close()
						assert.Equal(b, 200, res.StatusCode)
					}
				}
			})
		}
		all.Wait()
	}
	router := stops[0]()
	b.ReportMetric(router/float64(rounds*clients*each), "ns/op")
	b.ReportMetric(router/stops[1](), "router/bare")
	b.ReportMetric(router/stops[2](), "router/pooled")
}

// startProxy also returns a function that ends the process, and returns its processor time in nanoseconds.
func startProxy(b *testing.B, kind, backend string) (address string, stop func() float64) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(b, err)
	defer l.Close()
	file, err := l.(*net.TCPListener).File()
	require.NoError(b, err)
	defer file.Close()
	cmd := exec.CommandContext(b.Context(), os.Args[0], "-test.run=^$", "-test.bench=Cost", "-test.benchtime=1x")
	if profile := os.Getenv("ROUTE_TEST_PROFILE"); profile != "" && kind == "router" {
		cmd.Args = append(cmd.Args, "-test.cpuprofile="+profile)
	}
	cmd.Env, cmd.ExtraFiles = append(os.Environ(), proxyEnv+"="+kind, backendEnv+"="+backend), []*os.File{file}
	stdin, err := cmd.StdinPipe()
	require.NoError(b, err)
	require.NoError(b, cmd.Start())
	return l.Addr().String(), func() float64 {
		stdin.Close()
		require.NoError(b, cmd.Wait())
		return float64(cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime())
	}
}

// runProxy serves until its standard input ends.
func runProxy(b *testing.B, kind, backend string) {
	l, err := net.FileListener(os.NewFile(3, "listener"))
	require.NoError(b, err)
	bare := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: backend})
	bare.Transport = &http.Transport{MaxIdleConnsPerHost: 1024, DisableCompression: true}
	if kind == "pooled" {
		bare.BufferPool = forward.Buffers
	}
	if kind == "router" {
		go New(testConfig(b, backend)).Run(context.Background(), context.Background(), l, nil)
	} else {
		go http.Serve(l, bare)
	}
	io.Copy(io.Discard, os.Stdin)
}
