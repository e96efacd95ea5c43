package sharding

import "unsafe"

// coding is the codecs of a kind or a ref, which all of its entities share. It takes values of flat types straight to
// their bytes and back, and leaves all others to Codecs.
type coding[M, R any] struct {
	Codecs[M, R]
	message, reply *flat // nil: the type is not flat, or has a codec of the program's own
}

func newCoding[M, R any](o Options[M, R]) *coding[M, R] {
	c := Codecs[M, R]{o.Messages, o.Replies}.filled()
	return &coding[M, R]{c, flatOf(c.Messages), flatOf(c.Replies)}
}

func flatOf[T any](c Codec[T]) *flat {
	if own, ours := c.(ofShape[T]); ours {
		return own.flat
	}
	return nil
}

var codecHead = []byte{byte(FormatCodec)}

// reads reads a payload into the value at v, if f recognises it.
func (f *flat) reads(payload []byte, v unsafe.Pointer) bool {
	return f != nil && len(payload) > 0 && Format(payload[0]) == FormatCodec && f.decode(payload[1:], v)
}

// messageTo gives the payload of a message, unless no entity can have the id.
func (c *coding[M, R]) messageTo(id string, m *M) ([]byte, error) {
	if err := CheckEntityID(id); err != nil {
		return nil, err
	}
	if c.message != nil {
		return c.message.encode(codecHead, unsafe.Pointer(m)), nil
	}
	return c.EncodeMessage(*m)
}

func (c *coding[M, R]) readMessage(ctx Context, payload []byte) (m M, f Format, err error) {
	if c.message.reads(payload, unsafe.Pointer(&m)) {
		return m, FormatCodec, nil
	}
	return c.decodeMessageTo(ctx.ID(), payload)
}

func (c *coding[M, R]) writeReply(f Format, r *R) ([]byte, error) {
	if c.reply != nil && f == FormatCodec {
		return c.reply.encode(codecHead, unsafe.Pointer(r)), nil
	}
	return c.EncodeReply(f, *r)
}

func (c *coding[M, R]) readReply(reply []byte) (r R, err error) {
	if c.reply.reads(reply, unsafe.Pointer(&r)) {
		return r, nil
	}
	return c.DecodeReply(reply)
}
