package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// startPlainServer answers what a counter of Drover's does, with nothing but net/http, a map and a mutex.
func startPlainServer(settings) (target, string, func() error, error) {
	var mu sync.Mutex
	values := map[string]int64{}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /entities/counter/{id}", func(w http.ResponseWriter, r *http.Request) {
		var message struct {
			Add int64 `json:"add"`
		}
		body, err := io.ReadAll(r.Body)
		if err == nil {
			err = json.Unmarshal(body, &message)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		id := r.PathValue("id")
		mu.Lock()
		values[id] += message.Add
		value := values[id]
		mu.Unlock()
		answer, err := json.Marshal(map[string]int64{"value": value})
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Write(answer)
	})
	listener, err := (&net.ListenConfig{}).Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, "", nil, err
	}
	s := &http.Server{Handler: mux, ReadHeaderTimeout: askTimeout}
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(listener) }()
	stop := func() error {
		err := s.Close()
		if e := <-ended; !errors.Is(e, http.ErrServerClosed) {
			err = errors.Join(err, e)
		}
		return err
	}
	return nil, listener.Addr().String(), stop, nil
}

// client posts to counters, with a connection for each caller that is kept alive. It is as lean as it can be, since
// it shares the processors with the server, whose speed is the question.
type client struct {
	connections
	requests [][]byte // by entity
}

// connections has one to an address for each caller.
type connections struct {
	address string
	callers [mostCallers]*connection
}

type connection struct {
	net.Conn
	answers *bufio.Reader
}

// of gives the connection of a caller, which has to write and read within askTimeout.
func (c *connections) of(caller int) (*connection, error) {
	conn := c.callers[caller]
	if conn == nil {
		d := net.Dialer{Timeout: askTimeout}
		tcp, err := d.DialContext(context.Background(), "tcp", c.address)
		if err != nil {
			return nil, err
		}
		conn = &connection{tcp, bufio.NewReader(tcp)}
		c.callers[caller] = conn
	}
	return conn, conn.SetDeadline(time.Now().Add(askTimeout))
}

// startClient takes the address of a server.
func startClient(s settings) (target, string, func() error, error) {
	c := newClient(s.Address, most, func(counter int) string { return entityPath(counter, "add") })
	return c, "", func() error { return nil }, nil
}

// newClient prepares the requests that add to a number of counters.
func newClient(address string, counters int, path func(counter int) string) *client {
	c := &client{connections: connections{address: address}}
	for i := range counters {
		c.requests = append(c.requests, fmt.Appendf(nil, "POST %s HTTP/1.1\r\nHost: %s\r\n"+
			"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
			path(i), address, len(addMessage), addMessage))
	}
	return c
}

// reconnect gives the first n callers new connections, because a server may have closed idle ones.
func (c *connections) reconnect(n int) error {
	for caller, conn := range c.callers {
		if conn != nil {
			_ = conn.Close() // it has no request in flight
			c.callers[caller] = nil
		}
	}
	for caller := range n {
		if _, err := c.of(caller); err != nil {
			return err
		}
	}
	return nil
}

func (c *client) ask(caller, entity int) error {
	conn, err := c.of(caller)
	if err != nil {
		return err
	}
	if _, err := conn.Write(c.requests[entity]); err != nil {
		return err
	}
	return conn.answer()
}

// answer reads one, and fails unless it is a good one.
func (c *connection) answer() error {
	status, err := c.answers.ReadSlice('\n')
	if err != nil {
		return err
	}
	if !bytes.HasPrefix(status, []byte("HTTP/1.1 200 ")) {
		return fmt.Errorf("the server answers %q", bytes.TrimSpace(status))
	}
	length := 0
	for {
		line, err := c.answers.ReadSlice('\n')
		if err != nil {
			return err
		}
		if line = bytes.TrimSpace(line); len(line) == 0 {
			break
		}
		if name, value, _ := bytes.Cut(line, []byte(":")); bytes.EqualFold(name, []byte("Content-Length")) {
			if length, err = strconv.Atoi(string(bytes.TrimSpace(value))); err != nil {
				return err
			}
		}
	}
	if length == 0 {
		return errors.New("the answer is empty, or has no Content-Length")
	}
	_, err = c.answers.Discard(length)
	return err
}

func (c *client) tell(int) error          { return errors.ErrUnsupported }
func (c *client) handled() (int64, error) { return 0, errors.ErrUnsupported }
