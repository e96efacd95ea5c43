package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// side describes a system, or a way to call one, that the command services measures.
type side struct {
	name      string
	ack       string                // what an acknowledgement means
	installed func(*services) error // nil if it needs nothing
	start     func(*testbed, *runner) error
	watch     bool // a turn measures the time until a watcher sees an add
}

// runner is a side that has been started. Its callers run in this process.
type runner struct {
	*side
	// Set by side.start. They take the numbers of counters, which begin at first.
	add   func(caller, counter int) error
	read  func(counter int) (int64, error)
	web   *client      // if the callers use plain HTTP
	nodes *nodeGroup   // if it is Drover
	check func() error // runs after the load, if set
	note  string       // for the reader of the table

	first        int    // sides that share a server have different counters
	profiles     string // what the paths of CPU profiles begin with; empty for none
	acknowledged [spread]atomic.Int64
}

func (r *runner) String() string          { return r.name }
func (r *runner) tell(int) error          { return errors.ErrUnsupported }
func (r *runner) handled() (int64, error) { return 0, errors.ErrUnsupported }

func (r *runner) ask(caller, entity int) error {
	err := r.add(caller, r.first+entity)
	if err == nil {
		r.acknowledged[entity].Add(1)
	}
	return err
}

// verify fails unless every counter equals its acknowledged adds.
func (r *runner) verify() error {
	for entity := range spread {
		value, err := r.read(r.first + entity)
		if err != nil {
			return err
		}
		if want := r.acknowledged[entity].Load(); value != want {
			return fmt.Errorf("counter %s is %d after %d acknowledged adds", counterID(r.first+entity), value, want)
		}
	}
	return nil
}

func (r *runner) take(l load, round int) (t turn, err error) {
	if r.web != nil {
		if err := r.web.reconnect(l.Callers); err != nil {
			return t, err
		}
	}
	runtime.GC() // the previous side's garbage
	if r.profiles != "" && r.nodes != nil && round > 0 {
		var stop func() error
		if stop, err = r.profile(l, round); err != nil {
			return t, err
		}
		defer func() { err = errors.Join(err, stop()) }()
	}
	if r.watch {
		return r.watchAdds(l.For)
	}
	f, err := l.asks(r)
	return turn{rate: float64(f.Messages) / f.Took.Seconds(), p50: µs(f.P50)}, err
}

// profile starts CPU profiles of the side's nodes and of the callers.
func (r *runner) profile(l load, round int) (stop func() error, err error) {
	name := fmt.Sprintf("%s-%d callers-%d entities-round %d", r.name, l.Callers, l.Entities, round)
	path := r.profiles + strings.NewReplacer(", ", "-", " ", "_").Replace(name)
	for i, p := range r.nodes.embedded {
		if _, err := p.do(request{Profile: fmt.Sprintf("%s-node%d.pprof", path, i)}); err != nil {
			return nil, err
		}
	}
	file, err := os.Create(path + "-callers.pprof")
	if err != nil {
		return nil, err
	}
	return func() error {
		pprof.StopCPUProfile()
		errs := []error{file.Close()}
		for _, p := range r.nodes.embedded {
			_, err := p.do(request{Written: true})
			errs = append(errs, err)
		}
		return errors.Join(errs...)
	}, pprof.StartCPUProfile(file)
}

// watchAdds adds to one counter, one add at a time, and measures how long each takes to reach a watcher.
func (r *runner) watchAdds(span time.Duration) (turn, error) {
	stream, err := get(r.web.address, entityPath(r.first, "")+"/watch?command="+url.QueryEscape(getMessage))
	if err != nil {
		return turn{}, err
	}
	defer stream.Body.Close()
	if stream.StatusCode != http.StatusOK {
		_, err := body(stream)
		return turn{}, err
	}
	events := bufio.NewScanner(stream.Body)
	if err := nextValue(events, r.acknowledged[0].Load()); err != nil {
		return turn{}, err
	}
	var times []time.Duration
	for began := time.Now(); len(times) == 0 || time.Since(began) < span; {
		conn, err := r.web.of(0)
		if err != nil {
			return turn{}, err
		}
		sent := time.Now()
		if _, err := conn.Write(r.web.requests[r.first]); err != nil {
			return turn{}, err
		}
		if err := nextValue(events, r.acknowledged[0].Load()+1); err != nil {
			return turn{}, err
		}
		times = append(times, time.Since(sent))
		if err := conn.answer(); err != nil {
			return turn{}, err
		}
		r.acknowledged[0].Add(1)
	}
	slices.Sort(times)
	return turn{p50: µs(times[len(times)/2])}, nil
}

// nextValue reads the next event of a watch, and fails unless it has the given value.
func nextValue(events *bufio.Scanner, want int64) error {
	for events.Scan() {
		if data, ok := bytes.CutPrefix(events.Bytes(), []byte("data: ")); ok {
			if value, err := counterValue(data); err != nil || value != want {
				return fmt.Errorf("the watcher got %s, want %d", data, want)
			}
			return nil
		}
	}
	return errors.Join(errors.New("the watch has ended"), events.Err())
}

// counterValue decodes a counter's reply, which is N or {"value":N}.
func counterValue(reply []byte) (int64, error) {
	var object struct{ Value int64 }
	if json.Unmarshal(reply, &object.Value) == nil {
		return object.Value, nil
	}
	err := json.Unmarshal(reply, &object)
	return object.Value, err
}

const (
	addMessage = `{"add":1}`
	getMessage = `{"get":true}`
)

func entityPath(counter int, _ string) string { return "/entities/counter/" + counterID(counter) }

// overHTTP gives the side callers with an HTTP connection each. path returns the path of a counter's command.
func (r *runner) overHTTP(address string, path func(counter int, command string) string) {
	r.web = newClient(address, r.first+spread, func(counter int) string { return path(counter, "add") })
	r.add = r.web.ask
	r.read = func(counter int) (int64, error) {
		reply, err := send(http.MethodPost, address, path(counter, "get"), getMessage)
		if err != nil {
			return 0, err
		}
		return counterValue(reply)
	}
}

// send makes a request with a JSON body, and returns the body of a successful response.
func send(method, address, path, message string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patient)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, "http://"+address+path, strings.NewReader(message))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	return body(response)
}
