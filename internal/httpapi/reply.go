package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/problem"
	"github.com/droverhq/drover/internal/savedtext"
)

// call is one request at its route.
type call struct {
	w      http.ResponseWriter
	r      *http.Request
	params params
	query  url.Values
	turn   *sync.Mutex // see pieces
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
	h := c.w.Header()
	h["Content-Type"] = valueOf(contentType)
	h["Content-Length"] = []string{strconv.Itoa(len(b))}
	h["Cache-Control"] = noStore
	c.w.WriteHeader(status)
	c.w.Write(b)
}

// empty answers without a body.
func (c *call) empty(status int) error {
	c.w.Header().Set("Cache-Control", "no-store")
	c.w.WriteHeader(status)
	return nil
}

// read takes the body, at most limit bytes.
func (c *call) read(limit int64, key string) ([]byte, error) { return c.readBehind(nil, limit, key) }

// mostClaimed is for how much of a body there is room before any of it has come: its length is only what a client
// says.
const mostClaimed = 64 << 10

// readBehind gives head, and behind it the body, of which it takes at most limit bytes.
func (c *call) readBehind(head []byte, limit int64, key string) ([]byte, error) {
	claimed := int(min(max(c.r.ContentLength, 0), mostClaimed))
	whole := append(make([]byte, 0, len(head)+claimed+1), head...) // the last byte is room to see the end
	body := http.MaxBytesReader(c.w, c.r.Body, limit)
	var err error
	for err == nil {
		if len(whole) == cap(whole) {
			whole = slices.Grow(whole, 512)
		}
		var n int
		n, err = body.Read(whole[len(whole):cap(whole)])
		whole = whole[:len(whole)+n]
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, &problem.Error{
			Kind:   problem.TooLarge,
			Detail: fmt.Sprintf("the body has more than %d bytes, the limit of %s", limit, key),
		}
	}
	if err != nil {
		return nil, &problem.Error{Kind: problem.BadRequest, Detail: "the body did not arrive whole"}
	}
	return whole, nil
}

// noBody refuses what nobody would read: who sends it means something by it.
func (c *call) noBody() error {
	var one [1]byte
	if n, _ := io.ReadFull(c.r.Body, one[:]); n == 0 {
		return nil
	}
	return &problem.Error{
		Kind:   problem.BadRequest,
		Detail: "this request takes no body",
		Hint:   "parameters stand in the query, behind a question mark: GET /openapi.json lists them",
	}
}

// readJSON returns the one JSON value that a body holds, whatever Unicode it is saved in. The error says where it stops
// being one.
func readJSON(b []byte) ([]byte, error) {
	if utf8.Valid(b) && json.Valid(b) { // one pass, while what is wrong is found in a second one
		return b, nil
	}
	text, err := savedtext.UTF8(b)
	if err == nil {
		err = savedtext.OddJSON(text)
	}
	if err != nil {
		return nil, &problem.Error{Kind: problem.BadRequest, Detail: "the body is no JSON: " + err.Error()}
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
			Detail: "the body is no JSON: " + err.Error() + at,
			Hint:   JSONHint(err, "names and texts in JSON stand in double quotes"),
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

// quote shows text of a client: short, and without control characters.
func quote(s string) string {
	const most = 80
	if len(s) > most {
		s = strings.ToValidUTF8(s[:most], "") + "…"
	}
	return strconv.Quote(s)
}
