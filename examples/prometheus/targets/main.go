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

	mu      sync.Mutex
	last    [count]visit
	by      [count]map[string]time.Time // the last scrape by each server
	gaps    [count]map[string]int       // see status.Gaps
	scrapes int
	missed  int
}

// visit is a scrape of a target.
type visit struct {
	server string
	at     time.Time
	number int // among the scrapes of all targets
}

// status describes the last two intervals, except that Missed and Gaps count from the start.
type status struct {
	Samples   map[string]int `json:"samples"` // by server
	Unscraped int            `json:"unscraped"`
	Twice     int            `json:"twice"`
	Missed    int            `json:"missed"`
	// Gaps counts the scrapes that were missed after one server had stopped and before the next began, by the former.
	Gaps map[string]int `json:"gaps"`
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
	t.note(i, r.FormValue("server"))
	for k := range samples(i) {
		fmt.Fprintf(w, "app_requests_total{path=\"/%d\"} 1\n", k)
	}
}

// note records a scrape of target i.
func (t *targets) note(i int, server string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.scrapes++
	last, now := t.last[i], visit{server, time.Now(), t.scrapes}
	if t.by[i] == nil {
		t.by[i], t.gaps[i] = map[string]time.Time{}, map[string]int{}
	} else {
		intervals := int(now.at.Sub(last.at).Round(interval) / interval)
		t.missed += max(intervals-1, 0)
		// While the machine stalls, no target is scraped, so a gap is also measured in rounds of scrapes.
		rounds := (now.number - last.number + count/2) / count
		if gap := min(intervals, rounds) - 1; gap > 0 {
			t.gaps[i][last.server] += gap
		}
		delete(t.gaps[i], server) // it was late, and had not stopped
	}
	t.last[i], t.by[i][server] = now, now.at
}

func (t *targets) status() status {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := status{Samples: map[string]int{}, Missed: t.missed, Gaps: map[string]int{}}
	for i, servers := range t.by {
		recent := 0
		for server, at := range servers {
			if time.Since(at) < 2*interval {
				s.Samples[server] += samples(i)
				recent++
			}
		}
		for server, n := range t.gaps[i] {
			s.Gaps[server] += n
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
