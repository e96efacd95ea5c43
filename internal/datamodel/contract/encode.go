package contract

import (
	"bytes"
	"encoding/json"
	"strconv"
	"time"
)

// AppendTurns appends a request for turns. States and messages must be valid JSON, and strings valid UTF-8.
func AppendTurns(b []byte, typeName string, entities []*Entity) []byte {
	b = append(appendHead(b, OpTurns, typeName), `,"entities":[`...)
	for i, e := range entities {
		if i > 0 {
			b = append(b, ',')
		}
		b = AppendString(append(b, `{"id":`...), e.ID)
		b = strconv.AppendUint(append(b, `,"epoch":`...), e.Epoch, 10)
		if e.State != nil {
			b = strconv.AppendInt(append(b, `,"version":`...), int64(e.Version), 10)
			b = append(append(b, `,"state":`...), e.State...)
		}
		if e.Next > 0 {
			b = strconv.AppendUint(append(b, `,"next":`...), e.Next, 10)
		}
		if len(e.Collections) > 0 {
			b = appendCollections(b, e.Collections)
		}
		b = append(b, `,"turns":[`...)
		for j := range e.Turns {
			if j > 0 {
				b = append(b, ',')
			}
			b = appendTurn(b, &e.Turns[j])
		}
		b = append(b, "]}"...)
	}
	return append(b, "]}"...)
}

func appendTurn(b []byte, t *Turn) []byte {
	switch {
	case t.Alarm != "":
		b = append(b, `{"alarm":`...)
	case t.Answer != "":
		b = append(b, `{"answer":`...)
	default:
		b = append(b, `{"command":`...)
	}
	b = appendMessage(AppendString(b, t.Name()), t.Message)
	b = strconv.AppendInt(append(b, `,"now":`...), t.Now, 10)
	if t.Key != "" {
		b = AppendString(append(b, `,"key":`...), t.Key)
	}
	if t.Nonce != "" {
		b = AppendString(append(b, `,"nonce":`...), t.Nonce)
	}
	if t.Context != nil {
		b = append(append(b, `,"context":`...), t.Context...)
	}
	return t.AddTo(append(b, '}'))
}

// AddTo adds the trace to the JSON object that b ends with.
func (t Trace) AddTo(b []byte) []byte {
	if t.Traceparent == "" {
		return b
	}
	b = AppendString(append(b[:len(b)-1], `,"traceparent":`...), t.Traceparent)
	if t.Tracestate != "" {
		b = AppendString(append(b, `,"tracestate":`...), t.Tracestate)
	}
	return append(b, '}')
}

// AppendDescribe appends a request for the description.
func AppendDescribe(b []byte, typeName string) []byte {
	return append(appendHead(b, OpDescribe, typeName), `,"checks":true}`...)
}

// AppendEffect appends a request for an effect.
func AppendEffect(b []byte, typeName, id, name string, message json.RawMessage, key string) []byte {
	b = AppendString(append(appendHead(b, OpEffect, typeName), `,"id":`...), id)
	b = appendMessage(AppendString(append(b, `,"name":`...), name), message)
	return append(AppendString(append(b, `,"key":`...), key), '}')
}

// AddTimeout adds the timeout of an attempt to the request for an effect.
func AddTimeout(b []byte, timeout time.Duration) []byte {
	return append(strconv.AppendInt(append(b[:len(b)-1], `,"timeout":`...), timeout.Milliseconds(), 10), '}')
}

// AddAttempt adds the number of an attempt to the request for an effect.
func AddAttempt(b []byte, number int) []byte {
	return append(strconv.AppendInt(append(b[:len(b)-1], `,"attempt":`...), int64(number), 10), '}')
}

// HasOp reports whether a request that this package has written is one of op.
func HasOp(request []byte, op string) bool {
	return bytes.HasPrefix(request, bytes.TrimSuffix(appendHead(nil, op, ""), []byte(`""`)))
}

func appendHead(b []byte, op, typeName string) []byte {
	b = strconv.AppendInt(append(b, `{"v":`...), Version, 10)
	return AppendString(append(AppendString(append(b, `,"op":`...), op), `,"type":`...), typeName)
}

func appendMessage(b []byte, message json.RawMessage) []byte {
	if message == nil {
		return append(b, `,"message":null`...)
	}
	return append(append(b, `,"message":`...), message...)
}

// AppendString appends valid UTF-8 as a JSON string.
func AppendString(b []byte, s string) []byte {
	const hex = "0123456789abcdef"
	b = append(b, '"')
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c < ' ':
			b = append(b, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		default:
			b = append(b, c)
		}
	}
	return append(b, '"')
}

// Size estimates the bytes that the entity adds to a request.
func (e *Entity) Size() int {
	size := 64 + len(e.ID) + len(e.State)
	for _, c := range e.Collections { // unordered: only counts
		size += c.size()
	}
	for i := range e.Turns {
		size += e.Turns[i].Size()
	}
	return size
}

// Size estimates the bytes that the turn adds to a request.
func (t *Turn) Size() int {
	return 64 + len(t.Name()) + len(t.Message) + len(t.Key) + len(t.Nonce) + len(t.Context) + len(t.Traceparent) +
		len(t.Tracestate)
}
