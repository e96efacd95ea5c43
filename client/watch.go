package client

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/url"
	"time"

	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/sharding"
)

// watchSilence is how long a stream may be silent. A node sends a comment every 15 seconds.
const watchSilence = 45 * time.Second

// watchBacklog is how many of the latest events wait for a busy consumer.
const watchBacklog = 3

// Watch yields the reply of a durable entity's reading command, now and whenever it changes. The command is encoded as
// in [Client.Call]. A slow consumer may miss replies, but always gets the latest one.
//
// If the command returns an error, Watch yields a *[sharding.EntityError] and goes on. Any other error is the last
// element: the context has ended, the client is closed, the request was rejected, or no first reply has come within 30
// seconds. After the first reply, Watch reconnects for as long as it takes.
func (c *Client) Watch(
	ctx context.Context, t sharding.TypeName, id string, command any,
) iter.Seq2[json.RawMessage, error] {
	return func(yield func(json.RawMessage, error) bool) {
		text, err := encodeJSON(command)
		if err == nil {
			w := watcher{reconnector: reconnector{client: c, giveUp: time.Now().Add(defaultTimeout)}, yield: yield}
			target := entityPath(t, id) + "/watch?command=" + url.QueryEscape(string(text))
			err = w.run(ctx, t, id, func(n *node) *failure { return w.stream(ctx, n, target) })
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

// watcher is one iteration of Watch.
type watcher struct {
	reconnector
	yield               func(json.RawMessage, error) bool
	lastEvent, lastData string
}

// stream yields the events of one connection. It returns nil if the consumer has stopped.
func (w *watcher) stream(ctx context.Context, n *node, target string) *failure {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(w.patience(), cancel)
	defer silence.Stop()
	r, f := n.openEvents(ctx, target, "")
	if f != nil {
		return f
	}
	defer r.close()
	events := make(chan wire.Event, watchBacklog)
	go func(established bool) {
		defer close(events)
		f = readEvents(r, events, silence, established)
	}(w.giveUp.IsZero())
	defer func() {
		cancel()
		for range events { // until the reader has ended
		}
	}()
	for e := range events {
		if !w.dispatch(e.Name, e.Data) {
			return nil
		}
	}
	return f
}

// readEvents reads a stream to its end, and drops the oldest event when events is full. Once the watch is established
// by a first event, each line restarts the timer.
func readEvents(r *response, events chan wire.Event, silence *time.Timer, established bool) *failure {
	return scanEvents(r, func() {
		if established {
			silence.Reset(watchSilence)
		}
	}, func(e wire.Event) bool {
		if e.Data == "" || e.Name != "" && e.Name != "refused" { // others are of a newer release
			return true
		}
		if len(events) == cap(events) {
			select {
			case <-events:
			default:
			}
		}
		events <- e
		established = true
		return true
	})
}

func (w *watcher) patience() time.Duration {
	if w.giveUp.IsZero() {
		return watchSilence
	}
	return time.Until(w.giveUp)
}

// dispatch yields an event, and reports whether the consumer wants more.
func (w *watcher) dispatch(name, data string) bool {
	w.giveUp = time.Time{}
	if name == w.lastEvent && data == w.lastData { // a new connection begins with the present reply
		return true
	}
	w.lastEvent, w.lastData, w.retries = name, data, 0
	if name == "" {
		return w.yield(json.RawMessage(data), nil)
	}
	refusal := &sharding.EntityError{}
	if json.Unmarshal([]byte(data), refusal) != nil {
		refusal.Text = data
	}
	return w.yield(nil, refusal)
}

// readError returns the error of a watch or a listing whose last attempt has ended in f. They change nothing, so their
// outcome is never unknown.
func (c *Client) readError(ctx context.Context, f *failure) error {
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case c.life.Err() != nil:
		return errClosed
	case f.outcome == unknown:
		return fmt.Errorf("%w: %s", sharding.ErrUnavailable, f.err.Error())
	}
	return f.err
}
