// Command proxy has the parts in Go of the benchmark in examples/editor, which runs it. It uses only loopback.
//
//	proxy serve PORT        answers each request, and holds each upgraded connection
//	proxy forward PORT TO   is a bare httputil.ReverseProxy
//	proxy load PORT         sends requests for 3 s, and prints how many were answered
package main

import (
	"fmt"
	"io"
	"log"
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
	default:
		log.Fatal("usage: proxy serve PORT | forward PORT TO | load PORT")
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
	_, _ = buffered.ReadByte() // returns when the client closes
}

func load(port string) int64 {
	var answered atomic.Int64
	var all sync.WaitGroup
	for client := range clients {
		all.Go(func() {
			for i, began := client, time.Now(); time.Since(began) < duration; i++ {
				to := &url.URL{Scheme: "http", Host: loopback + port, Path: fmt.Sprint("/docs/", i%keys)}
				res, err := transport.RoundTrip(&http.Request{URL: to, Header: http.Header{}})
				if err != nil {
					log.Fatal(err)
				}
				_, err = io.Copy(io.Discard, res.Body)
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
