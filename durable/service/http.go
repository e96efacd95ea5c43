//go:build !wasip1

package service

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/base/secretfile"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

const (
	signatureHeader = "Drover-Call"
	maxClockSkew    = 300 // seconds
	headerTimeout   = 10 * time.Second
	effectsTimeout  = time.Minute
	shutdownTimeout = 10 * time.Second
)

// WithSecrets makes the service refuse every call that is not signed with one of the secrets. Give two during a
// rotation. It is an error to give none, or an empty one.
func WithSecrets(secrets ...[]byte) Option {
	return func(s *server) { s.secrets = append([][]byte{}, secrets...) }
}

// NewHandler serves a kind that durable.New has made, at any path. Without WithSecrets it accepts calls from anyone
// who can reach it, except from web pages.
func NewHandler(kind sharding.Kind, options ...Option) (http.Handler, error) {
	s, err := newHTTPServer(kind, options)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func newHTTPServer(kind sharding.Kind, options []Option) (*server, error) {
	s, err := newServer(kind, options)
	if err != nil {
		return nil, err
	}
	empty := func(secret []byte) bool { return len(secret) == 0 }
	if s.secrets != nil && (len(s.secrets) == 0 || slices.ContainsFunc(s.secrets, empty)) {
		return nil, errors.New("a secret is missing or empty: give the secrets of the node's secret_file")
	}
	if s.release = s.description.Release; s.release == "" {
		s.release = programHash() // not described: a rollback would refuse another build of the same program
	}
	return s, nil
}

// ListenAndServe serves a kind until ctx ends, and then lets open calls finish. It listens on $HOST and $PORT, by
// default 127.0.0.1:9000, and prints the URL to stdout. If $DROVER_SECRET_FILE is set, it reads secrets from that
// file, one a line. Lines that begin with # are comments.
//
// Once ctx has ended, running effects get up to a minute. Until they finish, it serves turns and refuses new effects.
func ListenAndServe(ctx context.Context, kind sharding.Kind, options ...Option) error {
	if path := os.Getenv("DROVER_SECRET_FILE"); path != "" {
		secrets, err := readSecrets(path)
		if err != nil {
			return fmt.Errorf("DROVER_SECRET_FILE: %w", err)
		}
		options = append([]Option{WithSecrets(secrets...)}, options...)
	}
	s, err := newHTTPServer(kind, options)
	if err != nil {
		return err
	}
	address := net.JoinHostPort(cmp.Or(os.Getenv("HOST"), "127.0.0.1"), cmp.Or(os.Getenv("PORT"), "9000"))
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return fmt.Errorf("%w: set HOST and PORT to a free address", err)
	}
	if a, ok := listener.Addr().(*net.TCPAddr); ok && !a.IP.IsLoopback() && s.secrets == nil {
		s.log.Warn("anyone who can reach this address can run effects: set DROVER_SECRET_FILE", "address", a)
	}
	fmt.Fprintf(os.Stdout, "listening on http://%s\n", listener.Addr())
	web, failed := &http.Server{Handler: s, ReadHeaderTimeout: headerTimeout}, make(chan error, 1)
	go func() { failed <- web.Serve(listener) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	web.SetKeepAlivesEnabled(false) // lets a load balancer move the calls to other replicas
	select {
	case <-s.effects.stop():
	case <-time.After(effectsTimeout):
	}
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	if web.Shutdown(grace) != nil {
		return web.Close() // the node repeats the calls that were still open
	}
	return nil
}

func readSecrets(path string) (secrets [][]byte, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if secrets, err = secretfile.Parse(text); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if len(secrets) == 0 {
		return nil, fmt.Errorf("%s has no secret: write one on each line", path)
	}
	return secrets, nil
}

// ServeHTTP implements http.Handler.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodPost {
		w.Header().Set("Allow", http.MethodPost)
		http.Error(w, "this is a Drover service: send commands to a node", http.StatusMethodNotAllowed)
		return
	}
	if _, fromBrowser := r.Header["Origin"]; fromBrowser && s.secrets == nil {
		http.Error(w, "a web page may not call a service: send commands to a node", http.StatusForbidden)
		return
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, contract.MaxBody))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		http.Error(w, "a request has at most 8 MiB", http.StatusRequestEntityTooLarge)
		return
	} else if err != nil {
		http.Error(w, "the request is incomplete", http.StatusBadRequest)
		return
	}
	if err := s.verify(r.Header.Get(signatureHeader), body, time.Now().Unix()); err != nil {
		http.Error(w, err.Error(), http.StatusUnauthorized)
		return
	}
	switch answer, err := s.call(r.Context(), body); {
	case errors.Is(err, errBadRequest):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case errors.Is(err, errStopping):
		w.Header().Set(contract.ReasonHeader, reason.Stopping.Name())
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	case reason.Of(err) == reason.UnknownEffect:
		w.Header().Set(contract.ReasonHeader, reason.UnknownEffect.Name())
		fallthrough
	case err != nil:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	default:
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set(contract.ReleaseHeader, url.PathEscape(s.release))
		w.Header().Set("Content-Length", strconv.Itoa(len(answer)))
		w.Write(answer)
	}
}

// verify checks a header of the form t=SECONDS,s=HEX,s=HEX.
func (s *server) verify(header string, body []byte, now int64) error {
	if s.secrets == nil {
		return nil
	}
	stamp, signatures := "", [][]byte{}
	for part := range strings.SplitSeq(header, ",") {
		switch key, value, _ := strings.Cut(strings.TrimSpace(part), "="); key {
		case "t":
			stamp = value
		case "s":
			if signature, err := hex.DecodeString(value); err == nil {
				signatures = append(signatures, signature)
			}
		}
	}
	switch at, err := strconv.ParseInt(stamp, 10, 64); {
	case err != nil:
		return errors.New("the call is not signed: set secret_file for the type in node.toml")
	case at < now-maxClockSkew || at > now+maxClockSkew:
		return errors.New("the time of the signature is more than five minutes off: check both clocks")
	}
	for _, secret := range s.secrets {
		mac := hmac.New(sha256.New, secret)
		mac.Write([]byte(stamp + "."))
		mac.Write(body)
		want := mac.Sum(nil)
		if slices.ContainsFunc(signatures, func(got []byte) bool { return hmac.Equal(got, want) }) {
			return nil
		}
	}
	return errors.New("the signature is wrong: give node and service the same secret")
}
