// Command proxy has the parts in Go of the benchmark in examples/editor, which runs it. It uses only loopback.
//
//	proxy serve PORT        answers each request, and echoes each upgraded connection
//	proxy forward PORT TO   is a bare httputil.ReverseProxy
//	proxy load PORT         sends requests for 3 s, and prints how many were answered
//	proxy idle PORT API     prints what an idle WebSocket costs the node whose API port is API; run that with GOGC=25
package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"log"
	"math"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	clients  = 32
	keys     = 100
	sockets  = 2000
	duration = 3 * time.Second
	loopback = "127.0.0.1:"
)

var transport = &http.Transport{MaxIdleConnsPerHost: 256, DisableCompression: true}

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 2 && args[0] == "serve":
		log.Fatal(http.ListenAndServe(loopback+args[1], http.HandlerFunc(serve)))
	case len(args) == 3 && args[0] == "forward":
		p := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: loopback + args[2]})
		p.Transport = transport
		log.Fatal(http.ListenAndServe(loopback+args[1], p))
	case len(args) == 2 && args[0] == "load":
		fmt.Println(load(args[1]))
	case len(args) == 3 && args[0] == "idle":
		idle(args[1], args[2])
	default:
		log.Fatal("usage: proxy serve PORT | forward PORT TO | load PORT | idle PORT API")
	}
}

func serve(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") == "" {
		fmt.Fprintln(w, "ok")
		return
	}
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	_, _ = io.CopyBuffer(struct{ io.Writer }{conn}, struct{ io.Reader }{buffered}, make([]byte, 4<<10))
}

func load(port string) int64 {
	var answered atomic.Int64
	var all sync.WaitGroup
	for client := range clients {
		all.Go(func() {
			for i, began := client, time.Now(); time.Since(began) < duration; i++ {
				res := get(port, fmt.Sprint("/docs/", i%keys), http.Header{})
				_, err := io.Copy(io.Discard, res.Body)
				res.Body.Close()
				if err == nil && res.StatusCode == http.StatusOK {
					answered.Add(1)
				}
			}
		})
	}
	all.Wait()
	return answered.Load()
}

func get(port, path string, header http.Header) *http.Response {
	to := &url.URL{Scheme: "http", Host: loopback + port, Path: path}
	return must(transport.RoundTrip(&http.Request{URL: to, Header: header}))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// idle opens WebSockets, and measures the node after each has carried a message of several sizes in both directions.
func idle(port, api string) {
	for i := range keys { // so that the keys do not count
		get(port, fmt.Sprint("/docs/", i), http.Header{}).Body.Close()
	}
	before, conns := memory(api), make([]io.ReadWriter, sockets)
	upgrade := http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	for i := range conns {
		res := get(port, fmt.Sprint("/docs/", i%keys), upgrade)
		if res.StatusCode != http.StatusSwitchingProtocols {
			log.Fatal(res.Status)
		}
		conns[i] = res.Body.(io.ReadWriter)
	}
	for _, size := range []int{0, 2 << 10, 10_000, 60_000} {
		message := make([]byte, size)
		for _, conn := range conns {
			must(conn.Write(message))
			must(io.ReadFull(conn, message))
		}
		fmt.Printf("after %d bytes: %.1f KiB\n", size, (memory(api)-before)/sockets/1024)
	}
}

// memory returns the bytes of a node's live heap and stacks. It scrapes the node until that has caused several
// collections, which empty the pools, and takes the lowest reading.
func memory(api string) float64 {
	lowest := math.Inf(1)
	for first, cycles := 0.0, 0.0; cycles < first+5; {
		res := get(api, "/metrics", http.Header{})
		text := must(io.ReadAll(res.Body))
		res.Body.Close()
		metric := func(name string) (value float64) {
			_, rest, _ := bytes.Cut(text, []byte("\n"+name+" "))
			must(fmt.Sscan(string(rest), &value))
			return value
		}
		cycles = metric("go_gc_duration_seconds_count")
		first = cmp.Or(first, cycles)
		lowest = min(lowest, metric("go_memstats_heap_alloc_bytes")+metric("go_memstats_stack_inuse_bytes"))
	}
	return lowest
}
