package location

import (
	"context"
	"crypto/tls"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
)

// retries says how long a request is repeated. The library's own retries wait at most a second, and cover neither a
// stalled request nor a reply that breaks off.
type retries struct {
	// stall is how long the first attempt may go without progress. It doubles after each stall, for a slow server.
	stall time.Duration
	// No attempt begins later than budget after the first failure began, or stallBudget once one has stalled: the
	// server may still be working on that one, and refuse the others.
	budget, stallBudget time.Duration
}

var (
	defaultRetries   = retries{stall: 10 * time.Second, budget: time.Minute, stallBudget: time.Minute}
	impatientRetries = retries{stall: 5 * time.Second, budget: 2 * time.Second, stallBudget: 8 * time.Second}
	deleteRetries    = retries{stall: 10 * time.Second, budget: 20 * time.Second, stallBudget: 20 * time.Second}
	// Some servers copy all parts before they answer.
	completeRetries = retries{stall: 45 * time.Second, budget: time.Minute, stallBudget: 15 * time.Minute}
)

const (
	firstBackoff, maxBackoff = 200 * time.Millisecond, 5 * time.Second
	// unreachedBudget applies until a first connection is made, because the endpoint is more likely wrong than down.
	unreachedBudget = 2 * time.Second
)

var (
	errStalled   = errors.New("no answer")
	errBrokenOff = errors.New("the download keeps breaking off")
)

// ServerError means that an S3 server cannot be reached or refuses a request, although the location may be right.
type ServerError struct{ error }

func (e *ServerError) Unwrap() error { return e.error }

// attempt sends a request once, and calls progress whenever data has moved.
type attempt func(ctx context.Context, progress func()) error

// request repeats an attempt with backoff, and names the object and the server in its error.
func (b *bucket) request(ctx context.Context, r retries, name string, do attempt) error {
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { b.reached.Store(true) },
	})
	err := b.repeat(ctx, r, do)
	if err == nil {
		return nil
	}
	reply, _ := errors.AsType[minio.ErrorResponse](err)
	err = fmt.Errorf("%s at %s: %w", b.path(name), b.client.EndpointURL().Host, err)
	if reply.StatusCode == http.StatusNotFound || errors.Is(err, context.Canceled) {
		return err
	}
	return &ServerError{err}
}

func (b *bucket) repeat(ctx context.Context, r retries, do attempt) error {
	var since time.Time // of the first failure
	for backoff := firstBackoff; ; backoff = min(2*backoff, maxBackoff) {
		err := watch(ctx, r.stall, do)
		if err == nil || ctx.Err() != nil || !isTemporary(err) {
			return err
		}
		budget, failed := r.budget, time.Now()
		if errors.Is(err, errStalled) {
			failed, r.stall, r.budget = failed.Add(-r.stall), 2*r.stall, r.stallBudget
			budget = r.budget
		} else if !b.reached.Load() && !errors.Is(err, errRoleUnavailable) {
			budget = unreachedBudget
		}
		if since.IsZero() {
			since = failed
		}
		delay := backoff/2 + rand.N(backoff/2)
		if time.Since(since)+delay > budget {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w, after: %s", context.Cause(ctx), err.Error())
		case <-time.After(delay):
		}
	}
}

// watch cancels an attempt that stalls. That closes its connection, so the next one gets another.
func watch(ctx context.Context, stall time.Duration, do attempt) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(stall, func() { cancel(fmt.Errorf("%w within %s", errStalled, stall)) })
	defer timer.Stop()
	var ended atomic.Bool // the transport may read a body after the request has failed
	defer ended.Store(true)
	err := do(ctx, func() {
		if !ended.Load() {
			timer.Reset(stall)
		}
	})
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// isTemporary reports whether the same request may succeed later.
func isTemporary(err error) bool {
	if reply, ok := errors.AsType[minio.ErrorResponse](err); ok {
		switch reply.Code {
		case "SlowDown", "RequestTimeout", "InternalError", "Throttling", "ThrottlingException", "OperationAborted",
			"ServiceUnavailable", "IncompleteBody", "BadDigest":
			return true
		}
		status := reply.StatusCode
		cutOff := status == http.StatusOK && (reply.Code == "" || strings.HasPrefix(reply.Code, "200")) // a completion
		return cutOff || isTemporaryStatus(status)
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, network := errors.AsType[net.Error](err)
	_, truncated := errors.AsType[*xml.SyntaxError](err)
	if untrusted || errors.Is(err, http.ErrSchemeMismatch) {
		return false
	}
	return network || truncated || errors.Is(err, errStalled) || errors.Is(err, errBrokenOff) ||
		errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) || errors.Is(err, errRoleUnavailable)
}

func isTemporaryStatus(status int) bool {
	return status == http.StatusRequestTimeout || status == http.StatusTooManyRequests ||
		status >= 500 && status != http.StatusNotImplemented && status != http.StatusInsufficientStorage
}

// progressReader reports each read.
type progressReader struct {
	from     io.Reader
	progress func()
}

func (r progressReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if n > 0 {
		r.progress()
	}
	return n, err
}
