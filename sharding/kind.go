package sharding

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/internal/encoding/jsonvalue"
)

// Entity handles the messages M of one id, one at a time, and answers with R. It is made by its kind's
// factory when its first message arrives and lives until it stops itself, its shard moves away, or it
// is passivated, which happens only where Options ask for it. What it keeps in its fields is gone then.
type Entity[M, R any] interface {
	// Receive handles one message. What it returns answers an Ask, and is dropped for a
	// Tell; an error is the Ask's, and the entity lives on. A panic is caught and
	// counted: the entity is made anew, after a pause that grows from failure to failure.
	Receive(ctx Context, message M) (R, error)
}

// Stopper is implemented by an entity that wants to know when it ends: passivated, handed off,
// or stopping itself. It is not called for an entity that is killed after its lease was lost.
type Stopper interface {
	Stop(ctx Context)
}

// Context tells an entity who and where it is. It is valid during the call that
// it came with; ID, Type and Shard may be kept.
type Context interface {
	context.Context // ends when this node learns that it has lost the shard, which can be late: see LeaseOf
	ID() string
	Type() TypeName
	Shard() ShardID
	// Epoch is the fencing token for what the entity does outside the cluster. A later owner of the shard has a higher
	// one, so a store that keeps the highest epoch it has seen with what it stores can refuse an owner that does not
	// know yet that it is none.
	Epoch() Epoch
	// Command identifies the request; zero where the sender gave none. The runtime knows the
	// latest 64 commands of an entity while that is in memory, and answers a retry with what it
	// was answered first: an entity sees one again only after its memory was lost, or much later.
	Command() (client Incarnation, seq uint64)
	// IsAsk says that somebody waits for the answer.
	IsAsk() bool
	// Later detaches the answer: what Receive returns is then ignored, and the function answers, once, from any
	// goroutine. The entity takes no other message until it has been called. The value must be the kind's R.
	Later() func(reply any, err error)
	// StopSelf ends the entity after this message. Messages that are there already start it again.
	StopSelf()
	// Logger adds type, shard and id.
	Logger() *slog.Logger
}

// Codec turns values into bytes and back. Decode must bound what it allocates
// by the length of its input, and may not keep it.
type Codec[T any] interface {
	Encode(v T) ([]byte, error)
	Decode(b []byte) (T, error)
}

// CBOR is the default codec. Struct tags are those of fxamacker/cbor: cbor, else json. A time keeps its nanoseconds
// and its offset from UTC; the name of its zone does not travel. A value whose fields would arrive as zero is encoded
// by its text or JSON marshaler, or else refused. See docs/entities/values.md.
type CBOR[T any] struct{}

// Encode implements Codec.
func (CBOR[T]) Encode(v T) ([]byte, error) { return ofShape[T]{shapeOf[T]()}.Encode(v) }

// Decode implements Codec.
func (CBOR[T]) Decode(b []byte) (T, error) { return ofShape[T]{shapeOf[T]()}.Decode(b) }

// ofShape is CBOR for a type whose shape has been looked up.
type ofShape[T any] struct{ *shape }

// Encode implements Codec.
func (c ofShape[T]) Encode(v T) ([]byte, error) { return c.encodeBehind(nil, v) }

// encodeBehind gives a slice of its own, with head and then the encoded value.
func (c ofShape[T]) encodeBehind(head []byte, v T) ([]byte, error) {
	if c.flat != nil && (c.mode == codec.Transient || c.flat.validUTF8(unsafe.Pointer(&v))) {
		return c.flat.encode(head, unsafe.Pointer(&v)), nil
	}
	return c.encodeByReflection(head, v)
}

// encodeByReflection is a function of its own, since it has its value allocated.
func (c ofShape[T]) encodeByReflection(head []byte, v T) ([]byte, error) {
	return c.typ.Encode(head, &v, c.mode)
}

// Decode implements Codec.
func (c ofShape[T]) Decode(b []byte) (v T, err error) {
	if c.flat != nil && c.flat.decode(b, unsafe.Pointer(&v)) {
		return v, nil
	}
	return c.decodeByReflection(b)
}

func (c ofShape[T]) decodeByReflection(b []byte) (T, error) {
	var v T
	err := c.typ.Decode(b, &v, c.mode)
	return v, err
}

// framed encodes a value behind the format that payloads begin with.
func framed[T any](c Codec[T], f Format, v T) ([]byte, error) {
	if c, ok := c.(ofShape[T]); ok {
		return c.encodeBehind([]byte{byte(f)}, v)
	}
	b, err := c.Encode(v)
	if err != nil {
		return nil, err
	}
	return append([]byte{byte(f)}, b...), nil
}

// Options shapes a kind. Zero values are the defaults.
type Options[M, R any] struct {
	Messages Codec[M] // default CBOR
	Replies  Codec[R] // default CBOR
	// PassivateAfter stops an entity that had no message for this long. Default 0, as anything
	// below it: never. A passivated entity is made anew by the factory when its next message
	// comes: what it kept in memory alone is lost, the answers it gave to known commands included.
	PassivateAfter time.Duration
	// MaxLive bounds the live entities of a node; beyond it the least recently
	// used one is passivated, with the same loss. Default 0: no bound.
	MaxLive int
}

// Kind is an entity implementation under a name. A [[type]] of node.toml names its kind by `entity`.
type Kind struct {
	name           string
	passivateAfter time.Duration
	maxLive        int
	make           func(Context) Behavior
	keeper         func() Keeper // instead of make
}

// NewKind makes a kind. The factory is called with the context of the first message.
func NewKind[M, R any](name string, factory func(Context) Entity[M, R], o Options[M, R]) Kind {
	shared := newCoding(o)
	return Kind{name: name, passivateAfter: o.PassivateAfter, maxLive: o.MaxLive,
		make: func(ctx Context) Behavior { return &behavior[M, R]{entity: factory(ctx), codecs: shared} },
	}
}

// KeeperOptions shapes a kind whose entities keep state. Zero values are the defaults.
type KeeperOptions struct {
	IdleAfter time.Duration // takes an idle entity out of memory; 0: never
	MaxLive   int           // bounds the entities that a node has in memory; 0: no bound
}

// NewKeeperKind makes a kind whose entities keep state, for package durable.
func NewKeeperKind(name string, newKeeper func() Keeper, o KeeperOptions) Kind {
	return Kind{name: name, passivateAfter: o.IdleAfter, maxLive: o.MaxLive, keeper: newKeeper}
}

// NewKeeper makes an entity that keeps state, for the runtime that runs it; nil: the kind's entities keep none.
func (k Kind) NewKeeper() Keeper {
	if k.keeper == nil {
		return nil
	}
	return k.keeper()
}

// Keeps says that the kind's entities keep state.
func (k Kind) Keeps() bool { return k.keeper != nil }

// Name gives the kind's name.
func (k Kind) Name() string { return k.name }

// PassivateAfter gives the idle time-out; 0 or less: never.
func (k Kind) PassivateAfter() time.Duration { return k.passivateAfter }

// MaxLive gives the bound on live entities; 0: none.
func (k Kind) MaxLive() int { return k.maxLive }

// New makes an entity, for the runtime that runs it.
func (k Kind) New(ctx Context) Behavior { return k.make(ctx) }

// Behavior is an entity without its types: payloads in, payloads out. The runtime alone calls it.
type Behavior interface {
	// Receive handles one payload. A payload that does not decode gives an error that wraps ErrBadMessage.
	Receive(ctx Context, payload []byte) (reply []byte, err error)
	// EncodeLater encodes what was given to Context.Later's function, in the format that payload asked in.
	EncodeLater(payload []byte, reply any) ([]byte, error)
	Stop(ctx Context)
}

// Format is the first byte of every payload and reply: how the rest is encoded.
// HTTP and the command line speak JSON to any kind, so that the node that takes a
// request need not know the kind; the answer comes in the format of the question.
type Format byte

// The formats.
const (
	FormatCodec Format = 0 // the kind's codec
	FormatJSON  Format = 1
)

// ErrBadMessage says that a payload is no message of the kind.
var ErrBadMessage = errors.New("bad message")

// Codecs encode messages and replies as payloads, which begin with a Format. Nil is CBOR.
type Codecs[M, R any] struct {
	Messages Codec[M]
	Replies  Codec[R]
}

// filled looks up what can be known of the types before the first message. Whoever has more than one to encode or
// decode keeps what it gives.
func (c Codecs[M, R]) filled() Codecs[M, R] {
	return Codecs[M, R]{filled(c.Messages), filled(c.Replies)}
}

func filled[T any](c Codec[T]) Codec[T] {
	switch c.(type) {
	case nil, CBOR[T]:
		return ofShape[T]{shapeOf[T]()}
	case codec.Durable[T]:
		return ofShape[T]{shapeOf[T]().durable}
	}
	return c
}

// EncodeMessage gives the payload of a message.
func (c Codecs[M, R]) EncodeMessage(m M) ([]byte, error) {
	b, err := framed(filled(c.Messages), FormatCodec, m)
	if err != nil {
		return nil, fmt.Errorf("the message cannot be encoded: %w", err)
	}
	return b, nil
}

// DecodeReply reads the reply to what EncodeMessage gave.
func (c Codecs[M, R]) DecodeReply(reply []byte) (r R, err error) {
	if len(reply) == 0 || Format(reply[0]) != FormatCodec {
		return r, fmt.Errorf("%w: the reply is in another format than the question", ErrBadMessage)
	}
	return decodeSent(filled(c.Replies), reply[1:], "")
}

// DecodeMessage reads a message in any format. An error wraps ErrBadMessage.
func (c Codecs[M, R]) DecodeMessage(payload []byte) (M, Format, error) {
	return c.decodeMessageTo("", payload)
}

// decodeMessageTo reads a message to the entity with an id.
func (c Codecs[M, R]) decodeMessageTo(id string, payload []byte) (m M, f Format, err error) {
	if len(payload) == 0 {
		return m, 0, fmt.Errorf("%w: it is empty", ErrBadMessage)
	}
	switch f = Format(payload[0]); f {
	case FormatCodec:
		messages := filled(c.Messages)
		if isNone(messages, payload[1:]) {
			return m, f, fmt.Errorf("%w: there is none, and the entity needs one", ErrBadMessage)
		}
		m, err = decodeSent(messages, payload[1:], id)
	case FormatJSON:
		m, err = jsonvalue.Decode[M](payload[1:])
	default:
		err = fmt.Errorf("format %d is not known", f)
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrBadMessage, plain(err))
	}
	return m, f, err
}

// plain says what is wrong with a message without the names of Go types, which mean nothing to whoever sent it.
func plain(err error) error {
	if e, ok := errors.AsType[*MisfitError](err); ok {
		return e
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return mismatch(e.Field, e.Value, e.Type)
	}
	if e, ok := errors.AsType[*cbor.UnmarshalTypeError](err); ok {
		return mismatch(e.StructFieldName[strings.LastIndexByte(e.StructFieldName, '.')+1:], e.CBORType, nil)
	}
	return errors.New(strings.TrimPrefix(strings.TrimPrefix(err.Error(), "json: "), "cbor: "))
}

func mismatch(field, got string, want reflect.Type) error {
	what := "the message"
	if field != "" {
		what = strconv.Quote(field)
	}
	text := fmt.Sprintf("%s does not fit: it holds a %s", what, got)
	if want != nil {
		text = fmt.Sprintf("%s is of the kind %s: want %s", what, got, inWords(want))
	}
	return &MisfitError{Field: field, text: text}
}

// MisfitError says what in a message its kind cannot decode. Its text may show parts of the message, Field does not.
type MisfitError struct {
	Field string // as it is named in the message; empty: the whole of it
	text  string
}

func (e *MisfitError) Error() string { return e.text }

// inWords names the JSON that a Go type takes.
func inWords(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Bool:
		return "true or false"
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return fmt.Sprintf("a whole number of %d bits", t.Bits())
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uintptr:
		return fmt.Sprintf("a whole number from 0 of %d bits", t.Bits())
	case reflect.Float32, reflect.Float64:
		return "a number"
	case reflect.String:
		return "a text"
	case reflect.Slice, reflect.Array:
		return "a list"
	case reflect.Pointer:
		return inWords(t.Elem())
	}
	return "an object"
}

// EncodeReply gives the reply to a message that came in a format.
func (c Codecs[M, R]) EncodeReply(f Format, r R) ([]byte, error) {
	var b []byte
	var err error
	if f == FormatJSON {
		b, err = c.replyInJSON(r)
	} else {
		b, err = framed(filled(c.Replies), f, r)
	}
	if err != nil {
		return nil, fmt.Errorf("the reply cannot be encoded: %w", err)
	}
	return b, nil
}

// replyInJSON is a function of its own, since it has its value allocated.
func (c Codecs[M, R]) replyInJSON(r R) ([]byte, error) {
	b, err := codec.JSON([]byte{byte(FormatJSON)}, &r)
	if _, durable := c.Replies.(codec.Durable[R]); durable && err == nil {
		err = codec.CheckJSON(&r, b)
	}
	return b, err
}

type behavior[M, R any] struct {
	entity Entity[M, R]
	codecs *coding[M, R]
}

func (b *behavior[M, R]) Receive(ctx Context, payload []byte) ([]byte, error) {
	m, f, err := b.codecs.readMessage(ctx, payload)
	if err != nil {
		return nil, err
	}
	r, err := b.entity.Receive(ctx, m)
	if err != nil {
		return nil, err
	}
	if client, seq := ctx.Command(); !ctx.IsAsk() && client.IsZero() &&
		seq == 0 { // the retry of a command may be an Ask
		return nil, nil
	}
	return b.codecs.writeReply(f, &r)
}

func (b *behavior[M, R]) EncodeLater(payload []byte, reply any) ([]byte, error) {
	r, ok := reply.(R)
	if !ok {
		var want R
		return nil, fmt.Errorf("the later reply is a %T, the kind answers with %T", reply, want)
	}
	return b.codecs.EncodeReply(Format(payload[0]), r)
}

func (b *behavior[M, R]) Stop(ctx Context) {
	if s, ok := b.entity.(Stopper); ok {
		s.Stop(ctx)
	}
}
