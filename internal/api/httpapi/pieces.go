package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"time"
)

// An answer that grows with the cluster is written in pieces, so that nobody's heartbeat waits for it:
//
//   - The text is never in memory as a whole, and no lock of the node is held for it: what a handler gives is a copy,
//     or does not change any more.
//   - From its second piece on, one answer at a time is worked out, for one piece. However many are read at once, they
//     keep one processor busy, and whatever else the node has to do gets its turn after each piece.
//   - While a piece is on its way to a client, others have the turn. A client that stops reading holds up nobody, and
//     its connection is closed after pieceTimeout.

const (
	pieceSize    = 64 << 10
	pieceTimeout = time.Minute
)

// pieces is the body of one answer in JSON. The text is that of marshal, with a line feed at its end.
type pieces struct {
	c      *call
	status int
	turn   *sync.Mutex // of the server
	has    bool        // the turn
	buf    []byte
	begun  bool // the first piece is written
	gone   bool // the client is: nothing more is needed
}

// writer is a value that writes itself.
type writer interface{ write(p *pieces) error }

// json answers with a value.
func (c *call) json(status int, v any) error {
	c.noteDetail(v)
	p := &pieces{c: c, status: status, turn: c.turn}
	defer p.yield()
	if err := p.value(reflect.ValueOf(v)); err != nil {
		return fmt.Errorf("encode the answer of %s: %w", c.r.URL.Path, err)
	}
	p.buf = append(p.buf, '\n')
	if !p.begun { // then its length is known
		c.bytes(status, "application/json", p.buf)
		return nil
	}
	p.flush()
	return nil
}

// yield gives the turn to others.
func (p *pieces) yield() {
	if p.has {
		p.has = false
		p.turn.Unlock()
	}
}

// flush writes a piece.
func (p *pieces) flush() {
	p.yield()
	if !p.begun {
		h := p.c.w.Header()
		h.Set("Content-Type", "application/json")
		h.Set("Cache-Control", "no-store")
		p.c.w.WriteHeader(p.status)
		p.begun = true
	}
	if !p.gone {
		// The deadline of the whole answer would cut off who reads slowly. A writer of tests has none.
		_ = http.NewResponseController(p.c.w).SetWriteDeadline(time.Now().Add(pieceTimeout))
		_, err := p.c.w.Write(p.buf)
		p.gone = err != nil || p.c.r.Method == http.MethodHead
	}
	p.buf = p.buf[:0]
}

// wrote is called after each part of the text, and waits for the turn to go on where that filled a piece. It is false
// where nobody wants the rest.
func (p *pieces) wrote() bool {
	if len(p.buf) >= pieceSize {
		p.flush()
		runtime.Gosched()
		p.turn.Lock()
		p.has = true
	}
	return !p.gone
}

// value writes lists of objects, and what holds them, an object at a time. All else is short.
func (p *pieces) value(v reflect.Value) error {
	if w, ok := v.Interface().(writer); ok {
		return w.write(p)
	}
	switch t := v.Type(); {
	case !grows(t), t.Implements(marshalerType):
		text, err := marshal(v.Interface())
		p.buf = append(p.buf, text...)
		return err
	case v.Kind() == reflect.Struct:
		p.buf = append(p.buf, '{')
		if _, err := p.fields(v, true); err != nil {
			return err
		}
		p.buf = append(p.buf, '}')
		return nil
	case v.IsNil():
		p.buf = append(p.buf, "null"...)
		return nil
	case v.Kind() == reflect.Pointer:
		return p.value(v.Elem())
	}
	p.buf = append(p.buf, '[')
	for i := range v.Len() {
		if i > 0 {
			p.buf = append(p.buf, ',')
		}
		if err := p.value(v.Index(i)); err != nil {
			return err
		}
		if !p.wrote() {
			return nil
		}
	}
	p.buf = append(p.buf, ']')
	return nil
}

// fields writes the fields of a struct, and those of the structs that it embeds. first: there is none before them.
func (p *pieces) fields(v reflect.Value, first bool) (none bool, err error) {
	for i := range v.NumField() {
		field, f := v.Type().Field(i), v.Field(i)
		if field.Anonymous {
			if first, err = p.fields(f, first); err != nil {
				return first, err
			}
			continue
		}
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name == "-" || options == "omitempty" && isEmpty(f) || options == "omitzero" && f.IsZero() {
			continue
		}
		if !first {
			p.buf = append(p.buf, ',')
		}
		first = false
		p.buf = append(append(append(p.buf, '"'), name...), `":`...)
		if err := p.value(f); err != nil {
			return first, err
		}
	}
	return first, nil
}

func isEmpty(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Slice, reflect.Map, reflect.String:
		return v.Len() == 0
	}
	return v.IsZero()
}

// grows says whether values of a type hold lists of objects.
func grows(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer:
		return grows(t.Elem())
	case reflect.Slice:
		return t.Elem().Kind() == reflect.Struct
	case reflect.Struct:
		for i := range t.NumField() {
			if f := t.Field(i); f.Type.Implements(writerType) || grows(f.Type) {
				return true
			}
		}
	}
	return false
}

var (
	writerType    = reflect.TypeFor[writer]()
	marshalerType = reflect.TypeFor[json.Marshaler]()
)
