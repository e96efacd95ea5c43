// Package bubble runs tests in virtual time (testing/synctest), on a network in memory.
//
// The clock advances only while every goroutine of the test is blocked on a channel, a timer, a sync.Cond or a
// sync.WaitGroup. So a test takes the processor time of its work, its timeouts are exact, and a busy machine cannot
// expire a lease. A test in a bubble must follow these rules:
//
//   - It opens sockets only through Network, Client and Serve. A real socket or another process stops the clock.
//   - It does not use the system's resolver, whose global channels would belong to the first bubble that did.
//   - Every loop sleeps or uses the network, since computing takes no virtual time.
//   - No goroutine sleeps or waits for the network while another one waits for its sync.Mutex: see iolock.
//   - It calls neither t.Parallel nor t.Run. Run starts a subtest in a bubble of its own.
//
// Outside a bubble, Network, Client and Serve use real sockets, so a helper works in both kinds of test.
package bubble

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/net/reach"
	"github.com/droverhq/drover/internal/testkit/memnet"
	"github.com/droverhq/drover/sharding"
)

// lingerTime lets the timers of libraries expire that outlive their Close. A goroutine that is still blocked
// afterwards is a leak, and fails the test.
const lingerTime = 2 * time.Minute

// networks has the network of each running bubble, by its *testing.T.
var networks sync.Map

// Test runs f in a bubble. Its clock starts at the real time, so that it agrees with the timestamps of files.
//
// Bubbles do not run in parallel: libraries pool objects that contain channels, which only one bubble may use. Their
// goroutines share one thread, except under the race detector.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	defer oneThread()()
	emptyPools()
	defer emptyPools()
	start := time.Now()
	watchdog := startWatchdog(t.Name())
	defer watchdog.stop()
	defer func() { reportLeaks(t, recover()) }()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(start))
		networks.Store(testing.TB(t), memnet.New(1))
		stop := watchdog.feed()
		t.Cleanup(func() {
			time.Sleep(lingerTime)
			stop()
			networks.Delete(testing.TB(t))
		})
		f(t)
	})
}

// Run runs f as a subtest in a bubble.
func Run(t *testing.T, name string, f func(*testing.T)) bool {
	t.Helper()
	return t.Run(name, func(t *testing.T) { Test(t, f) })
}

// Step runs one named part of a test. Unlike a subtest, it can use what the test has started in its bubble.
func Step(t *testing.T, name string, f func(*testing.T)) {
	t.Helper()
	t.Log("step:", name)
	f(t)
}

// Sleep lets virtual time pass. It panics outside a bubble, where a test must wait for a condition instead.
func Sleep(d time.Duration) {
	if now := time.Now(); now != now.Round(0) { // only the real clock has a monotonic reading
		panic("bubble.Sleep outside a bubble")
	}
	time.Sleep(d)
}

// Once is sync.OnceFunc for a function that sleeps or uses the network while others wait for it.
func Once(f func()) func() {
	var mu iolock.Mutex
	once := sync.OnceFunc(f)
	return func() {
		mu.Lock()
		defer mu.Unlock()
		once()
	}
}

// emptyPools empties every sync.Pool, which takes two collections.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

// Virtual reports whether t runs in a bubble.
func Virtual(t testing.TB) bool {
	_, ok := networks.Load(t)
	return ok
}

// Network returns the network of a new process on a machine.
func Network(t testing.TB, machine string) reach.Network {
	if n, ok := networks.Load(t); ok {
		return n.(*memnet.Network).Host(machine)
	}
	return reach.OS
}

// SetLink changes both directions between two machines of a bubble.
func SetLink(t testing.TB, a, b string, l memnet.Link) {
	n, _ := networks.Load(t)
	n.(*memnet.Network).SetLink(a, b, l)
	n.(*memnet.Network).SetLink(b, a, l)
}

// testMachine is where the test's own clients and servers run.
const testMachine = "test"

// Listen opens a listener, which is closed when the test ends.
func Listen(t testing.TB, address string) net.Listener {
	t.Helper()
	l, err := Network(t, testMachine).Listen(context.Background(), address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// Dial opens a connection.
func Dial(t testing.TB, address string) (net.Conn, error) {
	return Network(t, testMachine).Dial(context.Background(), address)
}

// Transport returns an HTTP transport on a network.
func Transport(n reach.Network) *http.Transport {
	return &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return n.Dial(ctx, address) },
	}
}

// Client returns an HTTP client that keeps no idle connections.
func Client(t testing.TB) *http.Client {
	transport := Transport(Network(t, testMachine))
	transport.DisableKeepAlives = true
	return &http.Client{Transport: transport}
}

// Serve is httptest.NewServer on the test's network. The caller closes the server.
func Serve(t testing.TB, h http.Handler) *httptest.Server {
	t.Helper()
	s := &httptest.Server{
		Listener: Listen(t, "127.0.0.1:0"),
		Config:   &http.Server{Handler: h, ReadHeaderTimeout: time.Minute},
	}
	s.Start()
	return s
}

// Clock returns the clock of leases.
func Clock(t testing.TB) func() sharding.Instant {
	if !Virtual(t) {
		return sys.Now
	}
	return func() sharding.Instant { return sharding.Instant(time.Now().UnixNano()) }
}
