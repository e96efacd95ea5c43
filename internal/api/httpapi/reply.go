package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/api/audit"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/savedtext"
	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// call is one request at its route.
type call struct {
	w      http.ResponseWriter
	r      *http.Request
	route  *route // nil if none matches
	params params
	tokens *tokenSet // that have allowed it
	query  url.Values
	turn   *sync.Mutex // see pieces

	conn            *conn // nil without a listener
	bodies, replies *budget
	body            *reservation  // nil: the body is small
	skipped         bool          // see skipBody
	waited          time.Duration // see conn.takeWait
	span            tracing.Span
	audit           *audit.Record // nil unless the request is audited
	scope           *config.Scope // nil unless its token has one
}

// Values of headers that most answers have. They are shared, and not changed.
var (
	noStore  = []string{"no-store"}
	noSniff  = []string{"nosniff"}
	jsonType = []string{"application/json"}
)

func valueOf(contentType string) []string {
	if contentType == jsonType[0] {
		return jsonType
	}
	return []string{contentType}
}

// bytes answers with a whole body. A client that is gone does not get it, and that is no error of ours.
func (c *call) bytes(status int, contentType string, b []byte) {
	c.writeHead(status, contentType, len(b))
	c.w.Write(b)
}

func (c *call) writeHead(status int, contentType string, length int) {
	h := c.w.Header()
	h["Content-Type"] = valueOf(contentType)
	h["Content-Length"] = []string{strconv.Itoa(length)}
	h["Cache-Control"] = noStore
	c.w.WriteHeader(status)
}

// marshal is json.Marshal without the escaping of HTML characters. No browser takes a reply for HTML: each has its
// content type, and X-Content-Type-Options forbids sniffing.
func marshal(v any) ([]byte, error) { return codec.JSON(nil, v) }

// empty answers without a body.
func (c *call) empty(status int) error {
	c.w.Header().Set("Cache-Control", "no-store")
	c.w.WriteHeader(status)
	return nil
}

// noBody refuses what nobody would read: who sends it means something by it.
func (c *call) noBody() error {
	if c.r.ContentLength == 0 {
		return nil
	}
	c.conn.awaitClient(stallTimeout)
	defer c.conn.protect()
	var one [1]byte
	if n, _ := io.ReadFull(c.r.Body, one[:]); n == 0 {
		return nil
	}
	c.skipBody()
	return &problem.Error{
		Kind:   problem.BadRequest,
		Detail: "this request takes no body",
		Hint:   "pass parameters in the query string: GET /openapi.json lists them",
	}
}

// readJSON returns the one JSON value that a body holds, in any encoding that savedtext accepts. The error says where
// it stops being one.
func readJSON(b []byte) ([]byte, error) {
	if utf8.Valid(b) && jsonscan.Valid(b) { // one pass, while what is wrong is found in a second one
		return b, nil
	}
	text, err := savedtext.UTF8(b)
	if err == nil {
		err = savedtext.OddJSON(text)
	}
	if err != nil {
		return nil, &problem.Error{Kind: problem.BadRequest, Detail: "the body is not valid JSON: " + err.Error()}
	}
	return text, checkJSON(text)
}

// checkJSON says where a text stops being one JSON value.
func checkJSON(b []byte) error {
	if json.Valid(b) {
		return nil
	}
	if len(bytes.TrimSpace(b)) == 0 {
		return &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "the body is empty",
			Hint:   "send the message as one JSON value: curl -d '{…}'",
		}
	}
	var v json.RawMessage
	if err := json.Unmarshal(b, &v); err != nil {
		at := ""
		if e, ok := errors.AsType[*json.SyntaxError](err); ok {
			at = fmt.Sprintf(" (byte %d)", e.Offset)
		}
		return &problem.Error{
			Kind:   problem.BadRequest,
			Detail: "the body is not valid JSON: " + err.Error() + at,
			Hint:   JSONHint(err, "JSON keys and strings need double quotes"),
		}
	}
	return nil
}

// JSONHint is the next step after a syntax error of encoding/json, empty where
// the error says it all; quotes is that of names and texts without quotes.
func JSONHint(err error, quotes string) string {
	for _, mistake := range []struct{ says, hint string }{
		{"after top-level value", "send one value; several fit into a list: [1,2]"},
		{"'}' looking for beginning of object key", "leave out the comma before it"},
		{"']' looking for beginning of value", "leave out the comma before it"},
		{"looking for beginning", quotes},
		{"in literal", quotes},
	} {
		if strings.Contains(err.Error(), mistake.says) {
			return mistake.hint
		}
	}
	return ""
}

func quote(s string) string { return problem.Quote(s) }
