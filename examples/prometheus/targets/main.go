// Command targets plays 300 scrape targets of unequal size, and reports which server scrapes how much.
package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"sync"
	"time"
)

const (
	count    = 300
	interval = 3 * time.Second // as in hook.sh
)

// samples returns the size of a target: 1,020 for the first, and 33 for the last.
func samples(target int) int { return 20 + 4000/(target+4) }

// targets notes the scrapes.
type targets struct {
	address string

	mu     sync.Mutex
	last   [count]time.Time
	by     [count]map[string]time.Time // the last scrape by each server
	missed int
}

// status describes the last two intervals, except that Missed counts from the start.
type status struct {
	Samples   map[string]int `json:"samples"` // by server
	Unscraped int            `json:"unscraped"`
	Twice     int            `json:"twice"`
	Missed    int            `json:"missed"`
}

// list serves Prometheus's HTTP service discovery.
func (t *targets) list(w http.ResponseWriter, _ *http.Request) {
	var groups []any
	for i := range count {
		labels := map[string]string{"app": fmt.Sprint("app-", i), "__metrics_path__": fmt.Sprint("/metrics/", i)}
		groups = append(groups, map[string]any{"targets": []string{t.address}, "labels": labels})
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(groups)
}

func (t *targets) scrape(w http.ResponseWriter, r *http.Request) {
	i, err := strconv.Atoi(r.PathValue("target"))
	if err != nil || i < 0 || i >= count {
		http.NotFound(w, r)
		return
	}
	t.mu.Lock()
	if t.by[i] == nil {
		t.by[i] = map[string]time.Time{}
	} else {
		t.missed += max(int(time.Since(t.last[i]).Round(interval)/interval)-1, 0)
	}
	t.last[i] = time.Now()
	t.by[i][r.FormValue("server")] = t.last[i]
	t.mu.Unlock()
	for k := range samples(i) {
		fmt.Fprintf(w, "app_requests_total{path=\"/%d\"} 1\n", k)
	}
}

func (t *targets) status() status {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := status{Samples: map[string]int{}, Missed: t.missed}
	for i, servers := range t.by {
		recent := 0
		for server, at := range servers {
			if time.Since(at) < 2*interval {
				s.Samples[server] += samples(i)
				recent++
			}
		}
		s.Unscraped += max(1-recent, 0)
		s.Twice += max(recent-1, 0)
	}
	return s
}

func main() {
	t := &targets{address: "127.0.0.1:" + cmp.Or(os.Getenv("TARGETS_PORT"), "18100")}
	http.HandleFunc("GET /targets", t.list)
	http.HandleFunc("GET /metrics/{target}", t.scrape)
	http.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(t.status())
	})
	go func() {
		for range time.Tick(10 * time.Second) {
			_ = json.NewEncoder(os.Stdout).Encode(t.status())
		}
	}()
	log.Fatal((&http.Server{Addr: t.address, ReadHeaderTimeout: interval}).ListenAndServe())
}
