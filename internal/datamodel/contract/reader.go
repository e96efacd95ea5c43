package contract

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// InvalidError says where an answer breaks the protocol. It quotes keys, but never a value.
type InvalidError struct{ Path, Problem string }

func (e *InvalidError) Error() string {
	return fmt.Sprintf("the answer of the service is invalid at $%s: %s", e.Path, e.Problem)
}

func (e *InvalidError) within(step string) { e.Path = step + e.Path }

// reader reads the JSON of an answer. After the first error its methods read nothing more.
type reader struct {
	jsonscan.Scanner
	err *InvalidError
}

func newReader(body []byte) (*reader, error) {
	if !utf8.Valid(body) {
		return nil, &InvalidError{Problem: "want UTF-8"}
	}
	return readerOf(bytes.TrimPrefix(body, []byte("\uFEFF"))), nil
}

func readerOf(text []byte) *reader { return &reader{Scanner: jsonscan.New(text)} }

func (r *reader) fail(format string, args ...any) {
	if r.err == nil {
		r.err = &InvalidError{Problem: fmt.Sprintf(format, args...)}
	}
}

func (r *reader) require(ok bool, what string) {
	if !ok {
		r.fail("want %s", what)
	}
}

// finish returns the first error, if there is one.
func (r *reader) finish() error {
	if r.require(r.Done(), "one valid JSON value"); r.err != nil {
		return r.err
	}
	return nil
}

// members calls read for each member of an object. It must read the value.
func (r *reader) members(read func(key string)) {
	if r.require(r.Peek() == '{', "an object"); r.err != nil {
		return
	}
	for more := r.Open(); more; more = r.Next('}') {
		quoted := r.Key()
		if r.require(quoted != nil, "valid JSON"); r.err != nil {
			return
		}
		key := string(jsonscan.Unquote(quoted))
		if read(key); r.err != nil {
			r.err.within("." + keyText(key))
			return
		}
	}
}

// keyText makes a key safe for a log or a terminal.
func keyText(key string) string {
	if quoted := fmt.Sprintf("%.40q", key); quoted != `"`+key+`"` {
		return quoted
	}
	return key
}

// object reads an object with fixed keys. read returns false for a key that is not among them.
func (r *reader) object(keys string, read func(key string) bool) {
	seen := make([]string, 0, 4)
	r.members(func(key string) {
		if r.require(!slices.Contains(seen, key), "each key once"); r.err == nil && !read(key) {
			r.fail("unknown key: want %s", keys)
		}
		seen = append(seen, key)
	})
}

// array calls read for each element. It must read the value.
func (r *reader) array(read func()) {
	if r.require(r.Peek() == '[', "an array"); r.err != nil {
		return
	}
	for i, more := 0, r.Open(); more; i, more = i+1, r.Next(']') {
		if read(); r.err != nil {
			r.err.within(fmt.Sprintf("[%d]", i))
			return
		}
	}
}

func (r *reader) value() json.RawMessage {
	v := r.Skip()
	r.require(v != nil, "valid JSON")
	return slices.Clip(v)
}

// text reads a string for people. An escaped lone surrogate, which is not UTF-8, is replaced.
func (r *reader) text() string { return strings.ToValidUTF8(r.exactText(), "\uFFFD") }

func (r *reader) exactText() string {
	r.require(r.Peek() == '"', "a string")
	if v := r.value(); r.err == nil {
		return string(jsonscan.Unquote(v))
	}
	return ""
}

func (r *reader) name() string {
	s := r.exactText()
	r.checkName(s)
	return s
}

func (r *reader) checkName(s string) {
	r.require(s != "" && len(s) <= MaxName && utf8.ValidString(s), "a name of 1 to 200 bytes of UTF-8")
}

func (r *reader) boolean() bool {
	v := string(r.Skip())
	r.require(v == "true" || v == "false", "true or false")
	return v == "true"
}

// integer also takes 1.0 and 1e3, which languages with one number type may write.
func (r *reader) integer(least, most int64) int64 {
	v := string(r.Skip())
	n, err := strconv.ParseInt(v, 10, 64)
	if err != nil {
		var f float64
		if f, err = strconv.ParseFloat(v, 64); err == nil {
			n = int64(f)
			r.require(f < 1<<63 && float64(n) == f, "an integer")
		}
	}
	if r.require(err == nil, "an integer"); n < least || n > most {
		r.fail("want an integer from %d to %d", least, most)
	}
	return n
}
