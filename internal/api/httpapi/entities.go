package httpapi

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	defaultTimeout = 30 * time.Second // also the node's, of an ask without a deadline
	minTimeout     = time.Millisecond
	maxTimeout     = 5 * time.Minute
	maxKey         = 255

	// codecType is the content type of a payload in sharding.FormatCodec.
	codecType = "application/vnd.drover.codec"
	// commandHeader carries a protocol.Command as it is, whereas an Idempotency-Key is hashed.
	commandHeader = "Drover-Command-Id"
)

// entity asks or tells an entity.
func (s *Server) entity(c *call) error {
	m := Message{Type: sharding.TypeName(c.params[0]), Entity: c.params[1], Trace: c.span.Context()}
	if m.Type == "" {
		return &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "the type is empty",
			Hint:   "the path is /entities/{type}/{id}",
		}
	}
	if err := sharding.CheckEntityID(m.Entity); err != nil {
		p := &problem.Error{
			Kind:   problem.BadEntityID,
			Detail: err.Error(),
			Hint:   "use a shorter id, such as a hash of the long one",
		}
		if m.Entity == "" {
			p.Hint = "name one: the path is /entities/{type}/{id}"
		}
		return p
	}
	var err error
	if m.Command, err = s.commandOf(c.r.Header); err != nil {
		return err
	}
	mode := c.query.Get("mode")
	if timeout, invalid := timeoutOf(c.query.Get("timeout")); invalid == nil && mode != "tell" {
		if err := s.node.Shed(m.Type, m.Entity, c.timeLeft(timeout)); err != nil {
			if c.r.ContentLength < 0 || c.r.ContentLength > unbudgeted { // net/http discards a small body cheaply
				c.skipBody()
			}
			return err
		}
	}
	switch {
	case mode == "start":
		err = c.noBody()
	case isCodec(c.r.Header):
		m.Payload, err = s.payload(c, sharding.FormatCodec)
	default:
		m.Payload, err = s.message(c)
	}
	if err == nil {
		err = c.confine(&m)
	}
	if err != nil {
		return err
	}
	routing, err := s.directRouting(c.r.Header, m.Type)
	if err == nil {
		err = routing.check(m.Entity)
	}
	switch {
	case err != nil:
		return err
	case mode == "start":
		return s.start(c, m)
	case mode == "tell":
		return c.done(http.StatusAccepted, s.withTypes(m.Type, s.node.Tell(m)))
	}
	defer s.conns.await(c.params[0])()
	return c.ask("", m.Entity, "", func(ctx context.Context) ([]byte, error) {
		reply, err := s.node.Ask(ctx, m)
		return reply, s.withTypes(m.Type, err)
	})
}

func (s *Server) start(c *call, m Message) error {
	timeout, err := timeoutOf(c.query.Get("timeout"))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), timeout)
	defer cancel()
	defer s.conns.await(c.params[0])()
	err = s.withTypes(m.Type, s.node.Start(ctx, m.Type, m.Entity))
	if err != nil && problemOf(err).Kind == problem.UnknownOutcome {
		unknown := *problemOf(err)
		unknown.Hint = "start it again, which is always safe"
		return &unknown
	}
	return c.done(http.StatusNoContent, err)
}

func isCodec(h http.Header) bool {
	mediaType, _, _ := strings.Cut(h.Get("Content-Type"), ";")
	return strings.EqualFold(strings.TrimSpace(mediaType), codecType)
}

// payload reads the body behind its format. The client never writes that byte, so it cannot reach internal formats.
func (s *Server) payload(c *call, f sharding.Format) ([]byte, error) {
	if _, err := timeoutOf(c.query.Get("timeout")); err != nil { // before a body of megabytes
		return nil, err
	}
	return c.readBehind([]byte{byte(f)}, s.maxBody, "http.max_body")
}

// replyType returns the content type of a reply.
func replyType(reply []byte) (string, error) {
	switch {
	case len(reply) > 1 && sharding.Format(reply[0]) == sharding.FormatJSON:
		return "application/json", nil
	case len(reply) > 0 && sharding.Format(reply[0]) == sharding.FormatCodec:
		return codecType, nil
	}
	return "", errors.New("the reply has a format that cannot be sent over HTTP")
}

// message reads the one JSON value that a request carries, as a payload.
func (s *Server) message(c *call) ([]byte, error) {
	payload, err := s.payload(c, sharding.FormatJSON)
	if err != nil {
		return nil, err
	}
	body, err := readJSON(payload[1:])
	if err != nil || len(body) == len(payload)-1 {
		return payload, err
	}
	return append(payload[:1], body...), nil // it was saved in another encoding
}

// ask sends on what f answers within the time that the request gives. An error calls whom is asked by what it is, as
// far as that has a word, and its name. late is the hint where no answer came in time, empty that of its kind.
func (c *call) ask(what, name, late string, f func(ctx context.Context) ([]byte, error)) error {
	timeout, err := timeoutOf(c.query.Get("timeout"))
	if err != nil {
		return err
	}
	ctx := c.r.Context()
	if c.query.Get("timeout") != "" { // without one the node's own holds, which needs no timer of its own
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeLeft(timeout))
		defer cancel()
	}
	reply, err := f(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		return &problem.Error{
			Kind: problem.UnknownOutcome,
			Detail: fmt.Sprintf(
				"%s%s did not reply within %s; the message may have been handled",
				what,
				quote(name),
				timeout,
			),
			Hint: late,
		}
	}
	if err != nil {
		return err
	}
	contentType, err := replyType(reply)
	if err != nil || contentType == codecType && !isCodec(c.r.Header) {
		return fmt.Errorf("the reply of %s%s is not in JSON, the format of the request", what, quote(name))
	}
	return c.relay(contentType, reply[1:])
}

// withTypes explains sharding.ErrNoType, and returns any other error unchanged.
func (s *Server) withTypes(t sharding.TypeName, err error) error {
	if _, explained := errors.AsType[*problem.Error](err); !explained && errors.Is(err, sharding.ErrNoType) {
		return s.Types().NoHost(t)
	}
	return err
}

// timeLeft returns a request's timeout without the wait before its handler, which the client has spent too. The rest is
// long enough for a refusal to arrive.
func (c *call) timeLeft(timeout time.Duration) time.Duration { return max(timeout-c.waited, timeout/4) }

func timeoutOf(s string) (time.Duration, error) {
	if s == "" {
		return defaultTimeout, nil
	}
	d, err := time.ParseDuration(s)
	if err != nil || d < minTimeout || d > maxTimeout {
		hint := "write a number and a unit, such as 500ms"
		if d > maxTimeout {
			hint = "for longer work use ?mode=tell, which does not wait for a reply"
		}
		return 0, &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "parameter timeout is " + quote(s) + ": want 1ms to 5m",
			Hint:   hint,
		}
	}
	return d, nil
}

// commandOf makes the command id of an Idempotency-Key: one key is one client
// with one command, so that retries through any node are known.
func (s *Server) commandOf(h http.Header) (protocol.Command, error) {
	keys, ids := h["Idempotency-Key"], h[commandHeader]
	switch {
	case len(keys) > 1:
		return commandOfKey("Idempotency-Key", "")
	case len(keys)+len(ids) > 1:
		return protocol.Command{}, &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "the request has more than one of Idempotency-Key and " + commandHeader,
			Hint:   "send one of them, once",
		}
	case len(ids) == 1:
		return commandOfID(commandHeader, ids[0])
	case len(keys) == 0:
		return protocol.Command{}, nil
	}
	return commandOfKey("Idempotency-Key", unquoted(keys[0]))
}

// commandOfKey hashes a key as durable.WithKey does. An error calls it what.
func commandOfKey(what, key string) (protocol.Command, error) {
	if key == "" || len(key) > maxKey || strings.ContainsFunc(key, func(r rune) bool { return r < ' ' || r > '~' }) {
		return protocol.Command{}, &problem.Error{
			Kind:   problem.BadRequest,
			Detail: what + " is not usable: want it once, with 1 to 255 characters of printable ASCII",
			Hint:   "a UUID does",
		}
	}
	sum := sha256.Sum256([]byte(key))
	return protocol.Command{Client: sharding.Incarnation(sum[:16]), Seq: 1}, nil
}

// commandOfID parses UUID-NUMBER, the form in which a turn sees its key.
func commandOfID(what, id string) (c protocol.Command, err error) {
	dash := strings.LastIndexByte(id, '-')
	if c.Client, err = sharding.ParseIncarnation(id[:max(dash, 0)]); err == nil {
		c.Seq, err = strconv.ParseUint(id[dash+1:], 10, 64)
	}
	if err != nil || c == (protocol.Command{}) {
		return c, &problem.Error{
			Kind:   problem.BadRequest,
			Detail: what + " is " + quote(id) + ": want a UUID, a dash and a number, not all zero",
			Hint:   "for any other text, use a key",
		}
	}
	return c, nil
}

// unquoted returns the content of a structured-field string (RFC 9651, section 3.3.3), the form in which the
// specification of Idempotency-Key writes a key. Any other value is the key as it stands.
func unquoted(value string) string {
	if len(value) < 2 || value[0] != '"' || value[len(value)-1] != '"' {
		return value
	}
	text := value[1 : len(value)-1]
	key := make([]byte, 0, len(text))
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			return value
		case '\\':
			if i++; i == len(text) || text[i] != '"' && text[i] != '\\' {
				return value
			}
		}
		key = append(key, text[i])
	}
	return string(key)
}
