package service

import (
	"encoding/json"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// In a module, encoding/json takes longer for a request and its answer than a small handler does. So the usual forms
// are read and written here, and all others are left to it.

func decodeRequest(body []byte) (*contract.Request, error) {
	if r, ok := scanTurns(body); ok {
		return r, nil
	}
	r := &contract.Request{}
	return r, json.Unmarshal(body, r)
}

// scanner reads a request for turns as contract.AppendTurns writes it, with the keys in that order.
type scanner struct {
	rest   []byte
	failed bool
}

func scanTurns(body []byte) (*contract.Request, bool) {
	s := &scanner{rest: body}
	s.expect(`{"v":1,"op":"turns","type":`)
	r := &contract.Request{V: 1, Op: contract.OpTurns, Type: s.text()}
	s.expect(`,"entities":[`)
	for more := true; more; more = s.skip(",") {
		r.Entities = append(r.Entities, s.entity())
	}
	s.expect("]}")
	return r, !s.failed && len(s.rest) == 0
}

func (s *scanner) entity() *contract.Entity {
	s.expect(`{"id":`)
	e := &contract.Entity{ID: s.text()}
	s.expect(`,"epoch":`)
	e.Epoch = s.number(64)
	if s.skip(`,"version":`) {
		e.Version = int(s.number(31))
		s.expect(`,"state":`)
		e.State = s.value()
	}
	if s.skip(`,"next":`) {
		e.Next = s.number(64)
	}
	if s.skip(`,"collections":`) {
		err := json.Unmarshal(s.value(), &e.Collections)
		s.failed = s.failed || err != nil
	}
	s.expect(`,"turns":[`)
	for more := true; more; more = s.skip(",") {
		e.Turns = append(e.Turns, s.turn())
	}
	s.expect("]}")
	return e
}

func (s *scanner) turn() (t contract.Turn) {
	s.expect(`{"command":`)
	t.Command = s.text()
	s.expect(`,"message":`)
	t.Message = s.value()
	s.expect(`,"now":`)
	t.Now = int64(s.number(63))
	if s.skip(`,"key":`) {
		t.Key = s.text()
	}
	if s.skip(`,"nonce":`) {
		t.Nonce = s.text()
	}
	if s.skip(`,"traceparent":`) {
		if t.Traceparent = s.text(); s.skip(`,"tracestate":`) {
			t.Tracestate = s.text()
		}
	}
	s.expect("}")
	return t
}

func (s *scanner) skip(prefix string) bool {
	if s.failed || len(s.rest) < len(prefix) || string(s.rest[:len(prefix)]) != prefix {
		return false
	}
	s.rest = s.rest[len(prefix):]
	return true
}

func (s *scanner) expect(prefix string) { s.failed = !s.skip(prefix) }

func (s *scanner) value() []byte {
	scan := jsonscan.New(s.rest)
	v := scan.Skip()
	s.rest, s.failed = s.rest[scan.Offset():], s.failed || v == nil
	return v[:len(v):len(v)]
}

// text reads a string without escapes.
func (s *scanner) text() string {
	var high byte
	if s.expect(`"`); !s.failed {
		for i, c := range s.rest {
			if c == '"' && (high < utf8.RuneSelf || utf8.Valid(s.rest[:i])) {
				text := string(s.rest[:i])
				s.rest = s.rest[i+1:]
				return text
			}
			if high |= c; c == '"' || c == '\\' || c < ' ' {
				break
			}
		}
	}
	s.failed = true
	return ""
}

// number reads an integer without a sign that fits into so many bits.
func (s *scanner) number(bits int) (n uint64) {
	i := 0
	for ; i < len(s.rest) && s.rest[i]-'0' <= 9; i++ {
		digit := uint64(s.rest[i] - '0')
		s.failed = s.failed || n > math.MaxUint64/10 || 10*n+digit < digit
		n = 10*n + digit
	}
	s.failed = s.failed || i == 0 || i > 1 && s.rest[0] == '0' || n>>(bits-1) > 1
	s.rest = s.rest[i:]
	return n
}

func encodeResults(results []*contract.Result) (b []byte, err error) {
	b = append(make([]byte, 0, 256), `{"entities":[`...)
	for i, r := range results {
		if i > 0 {
			b = append(b, ',')
		}
		if r.Need != nil {
			text, _ := json.Marshal(r.Need) // it has only strings and numbers
			b = append(append(append(b, `{"need":`...), text...), '}')
			continue
		}
		if b = append(b, '{'); r.Version != 0 {
			b = append(strconv.AppendInt(append(b, `"version":`...), int64(r.Version), 10), ',')
		}
		if r.State != nil {
			b = append(append(append(b, `"state":`...), r.State...), ',')
		}
		b = append(b, `"turns":[`...)
		for j := range r.Turns {
			if j > 0 {
				b = append(b, ',')
			}
			if b, err = appendOutcome(b, &r.Turns[j]); err != nil {
				return nil, err
			}
		}
		b = append(b, "]}"...)
	}
	return append(b, "]}"...), nil
}

func appendOutcome(b []byte, o *contract.Outcome) ([]byte, error) {
	if o.Reply != nil && !o.HasWork() && len(o.Tells) == 0 {
		return append(append(append(b, `{"reply":`...), o.Reply...), '}'), nil
	}
	text, err := codec.JSON(nil, o)
	return append(b, text...), err
}
