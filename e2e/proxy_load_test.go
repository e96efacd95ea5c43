//go:build linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"golang.org/x/net/websocket"
)

const (
	roomKeys = 12
	roomPace = 40 * time.Millisecond
	// maxRoomFailures bounds a client's failed writes in one restart. Its entry node stops, and its room leaves,
	// returns and may be rebalanced.
	maxRoomFailures = 4
	// maxRoomPause bounds the time between a client's acknowledgements. A node holds a request for that long.
	maxRoomPause = 15 * time.Second
)

// roomLoad writes to each room through one HTTP client and one WebSocket. No write is sent twice.
type roomLoad struct {
	t       *testing.T
	clients []*roomClient
	stop    func() // returns when the clients have ended
	mu      sync.Mutex
}

type roomClient struct {
	key      string
	isSocket bool
	conn     *websocket.Conn // nil while disconnected

	// roomLoad.mu guards these. checkStep resets all but the first.
	acknowledged []string
	failures     []error
	longestPause time.Duration
}

func startRoomLoad(t *testing.T, addresses []string) *roomLoad {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	l := &roomLoad{t: t, stop: func() { cancel(); wg.Wait() }}
	for i := range 2 * roomKeys {
		c := &roomClient{key: fmt.Sprint("room-", i/2), isSocket: i%2 == 1}
		l.clients = append(l.clients, c)
		wg.Go(func() { l.run(ctx, c, i, addresses) })
	}
	t.Cleanup(l.stop)
	return l
}

// run uses the nodes in turn. Like a load balancer, it skips one that refuses the connection.
func (l *roomLoad) run(ctx context.Context, c *roomClient, id int, addresses []string) {
	pace := time.NewTicker(roomPace)
	defer pace.Stop()
	defer c.disconnect()
	send := c.post
	if c.isSocket {
		send = c.sendFrame
	}
	for n, last := 0, time.Now(); ctx.Err() == nil; n++ {
		<-pace.C
		write := fmt.Sprint(id, "-", n)
		reply, err := send(addresses[(id+n)%len(addresses)], write)
		l.mu.Lock()
		if err == nil {
			assert.Equal(l.t, write, reply, c.key)
			c.acknowledged = append(c.acknowledged, write)
			c.longestPause, last = max(c.longestPause, time.Since(last)), time.Now()
		} else if !errors.Is(err, syscall.ECONNREFUSED) {
			c.failures = append(c.failures, err)
		}
		l.mu.Unlock()
	}
}

func (c *roomClient) post(address, write string) (string, error) {
	response, err := client.Post("http://"+address+"/rooms/"+c.key+"/"+write, "", nil)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode == http.StatusBadGateway || response.StatusCode == http.StatusServiceUnavailable {
		err = fmt.Errorf("%s: %q", response.Status, body)
	}
	return string(body), err
}

func (c *roomClient) sendFrame(address, write string) (reply string, err error) {
	if c.conn == nil {
		c.conn, err = websocket.Dial("ws://"+address+"/rooms/"+c.key, "", "http://"+address)
		if failure, ok := errors.AsType[*websocket.DialError](err); ok {
			err = failure.Err // it has no Unwrap
		}
		if err != nil {
			return "", err
		}
	}
	err = errors.Join(c.conn.SetDeadline(time.Now().Add(client.Timeout)), websocket.Message.Send(c.conn, write))
	if err == nil {
		err = websocket.Message.Receive(c.conn, &reply)
	}
	if err != nil {
		c.disconnect()
	}
	return reply, err
}

func (c *roomClient) disconnect() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

// checkStep waits until every client makes progress. It then logs and bounds the failures since its last call.
func (l *roomLoad) checkStep(step string) {
	l.t.Helper()
	before := map[*roomClient]int{}
	l.mu.Lock()
	for _, c := range l.clients {
		before[c] = len(c.acknowledged)
	}
	l.mu.Unlock()
	eventually(l.t, step+": every room acknowledges writes", func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		i := slices.IndexFunc(l.clients, func(c *roomClient) bool { return len(c.acknowledged) < before[c]+10 })
		if i < 0 {
			return nil
		}
		c := l.clients[i]
		return fmt.Errorf("%s does not: %v", c.key, c.failures[max(len(c.failures)-3, 0):])
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	var writes, sockets int
	var requests []error
	var pause time.Duration
	for _, c := range l.clients {
		assert.LessOrEqual(l.t, len(c.failures), maxRoomFailures, "%s: %s: %v", step, c.key, c.failures)
		if c.isSocket {
			sockets += len(c.failures)
		} else {
			requests = append(requests, c.failures...)
		}
		writes, pause = writes+len(c.acknowledged), max(pause, c.longestPause)
		c.failures, c.longestPause = nil, 0
	}
	assert.Less(l.t, pause, maxRoomPause, step)
	l.t.Logf("%s: %d writes so far, longest pause %s, %d closed WebSockets, %d failed requests %v",
		step, writes, pause.Round(time.Millisecond), sockets, len(requests), requests)
}
