package worker

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/droverhq/drover/internal/api/wire"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/internal/worker/holder"
)

const (
	clusterHeader = "Drover-Cluster"
	// quietTime is the least time between two log lines about failed calls.
	quietTime = 10 * time.Second
	// maxReply allows for descriptions in which JSON escapes every byte.
	maxReply = workerapi.MaxCall + 6*workerapi.MaxDescriptions
)

var errAbandoned = errors.New("no answer in time")

// inFlight is the latest call, or the latest wait. Its methods require Worker.mu.
type inFlight struct{ cancel context.CancelCauseFunc }

func (r *inFlight) abandon() {
	if r.cancel != nil {
		r.cancel(errAbandoned)
	}
}

// replace abandons the request, and returns the context of the next.
func (r *inFlight) replace(life context.Context) (ctx context.Context) {
	r.abandon()
	ctx, r.cancel = context.WithCancelCause(life)
	return ctx
}

// call posts a call, and gives the holder its outcome.
func (w *Worker) call(ctx context.Context, c holder.Send) {
	var reply workerapi.Reply
	var a answer
	body, err := json.Marshal(c.Call)
	if err == nil {
		a, err = w.request(ctx, http.MethodPost, c.Node, "", c.Cluster, body)
	}
	if err == nil && (json.Unmarshal(a.body, &reply) != nil || reply.State == "") {
		err = fmt.Errorf("the answer of %s is not that of a Drover node: check the address", w.nodes.Hosts[c.Node])
	}
	outdated := a.status == http.StatusConflict && c.Call.Digest != ""
	if err == nil || outdated || a.status == http.StatusTooManyRequests {
		w.failed[c.Node].Store(false)
	}
	if err != nil {
		w.step(holder.CallFailed{Seq: c.Seq, Status: a.status, Cluster: a.cluster, Err: err})
		if !outdated {
			w.logFailure(err)
		}
		return
	}
	w.step(holder.Replied{Seq: c.Seq, Cluster: a.cluster, Reply: reply})
	w.logStatus()
}

func (w *Worker) wait(ctx context.Context, c holder.Wait) {
	rest := fmt.Sprintf("?after=%d&timeout=%dms", c.After, c.Timeout.Milliseconds())
	a, _ := w.request(ctx, http.MethodGet, c.Node, rest, c.Cluster, nil) // the next call meets the error too
	w.step(holder.WaitEnded{Seq: c.Seq, Failed: a.status != http.StatusNoContent})
}

// answer is a response. Its status is 0 if there was none.
type answer struct {
	status  int
	cluster string
	body    []byte
}

// request sends a request to /workers/TYPE and the rest of a URL. Any status but 200 is an error.
func (w *Worker) request(
	ctx context.Context, method string, node int, rest, cluster string, body []byte,
) (answer, error) {
	host := w.nodes.Hosts[node]
	target := w.nodes.Scheme + "://" + host + "/workers/" + url.PathEscape(string(w.config.Type)) + rest
	r, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return answer{}, err
	}
	if body != nil {
		r.Header.Set("Content-Type", "application/json")
	} else {
		r.Header.Set(workerapi.IDHeader, w.id)
	}
	err = w.nodes.Authorize(r.Header)
	if err != nil {
		return answer{}, err
	}
	if cluster != "" {
		r.Header.Set(clusterHeader, cluster)
	}
	if method == http.MethodPost {
		w.leaveIfFailed(node, r)
	}
	response, err := w.nodes.HTTP.Do(r)
	if err != nil {
		return answer{}, err
	}
	defer response.Body.Close()
	a := answer{status: response.StatusCode, cluster: response.Header.Get(clusterHeader)}
	a.body, err = io.ReadAll(io.LimitReader(response.Body, maxReply))
	if err != nil {
		return answer{}, fmt.Errorf("read the answer of %s: %w", host, err)
	}
	if a.status != http.StatusOK {
		return a, fmt.Errorf("%s answered %d: %s", host, a.status, a.explain())
	}
	return a, nil
}

// leaveIfFailed gives up the connection on which the last call has failed, because a new one may reach another node.
func (w *Worker) leaveIfFailed(node int, r *http.Request) {
	failed := w.failed[node].Swap(true)
	if w.nodes.Transport == nil {
		r.Close = failed // the user's connections can only be closed after a request
	} else if failed {
		w.nodes.Transport.Leave(w.nodes.Hosts[node])
	}
}

// explain returns the detail and the hint of a problem.
func (a *answer) explain() string {
	var p wire.Problem
	if json.Unmarshal(a.body, &p) != nil || p.Kind() == "" {
		return fmt.Sprintf("%.200q", bytes.TrimSpace(a.body))
	}
	text := cmp.Or(p.Detail, p.Title)
	if p.Hint != "" {
		text += " (" + p.Hint + ")"
	}
	return workerapi.Printable(text)
}

func (w *Worker) logFailure(err error) {
	w.mu.Lock()
	now := w.now()
	due := now >= w.quietUntil && w.holder.Next() != holder.Never // otherwise Run returns the error, if it matters
	if due {
		w.quietUntil = now.Add(quietTime)
	}
	w.mu.Unlock()
	if due {
		w.log.Warn("a call to the cluster has failed, and is repeated", "error", err)
	}
}

func (w *Worker) logStatus() {
	w.mu.Lock()
	state, detail := w.holder.Status()
	changed := detail != w.detail
	w.detail = detail
	w.mu.Unlock()
	if changed && detail != "" {
		w.log.Warn("the cluster reports on this worker", "state", state, "detail", workerapi.Printable(detail))
	}
}
