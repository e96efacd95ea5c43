package protocol

import (
	"encoding/binary"
	"iter"
	"unsafe"

	"github.com/droverhq/drover/sharding"
)

// Chain names the entities that wait for the answer to a message, the latest asker at the end. An entity does one
// thing at a time, so whoever asks one of them would wait for ever.
//
// It has the form in which it travels: of each entity the type's name and the id, both with their length in front. So
// most messages, which have none, pay for an empty string alone.
type Chain string

// MaxChain is how many entities a Chain names. A longer one has forgotten its first.
const MaxChain = 16

// With gives the chain of what an entity asks that was itself asked with c.
func (c Chain) With(t sharding.TypeName, id string) Chain {
	n := 0
	for range c.All() {
		n++
	}
	for ; n >= MaxChain; n-- {
		_, _, c = c.first()
	}
	b := make([]byte, 0, len(c)+len(t)+len(id)+2*binary.MaxVarintLen16)
	b = append(b, c...)
	for _, name := range []string{string(t), id} {
		b = binary.AppendUvarint(b, uint64(len(name)))
		b = append(b, name...)
	}
	return Chain(b)
}

// All gives the entities, in order.
func (c Chain) All() iter.Seq2[sharding.TypeName, string] {
	return func(yield func(sharding.TypeName, string) bool) {
		for rest := c; rest != ""; {
			var t sharding.TypeName
			var id string
			if t, id, rest = rest.first(); !yield(t, id) {
				return
			}
		}
	}
}

// first takes the first entity off. What is no chain ends there.
func (c Chain) first() (t sharding.TypeName, id string, rest Chain) {
	r := dataReader{b: unsafe.Slice(unsafe.StringData(string(c)), len(c))} // it is read alone
	t, id = sharding.TypeName(r.name(MaxName)), r.name(sharding.MaxEntityID)
	return t, id, c[len(c)-r.left():]
}

// chain reads a chain that a peer has sent.
func (r *dataReader) chain() Chain {
	n := r.uvarint()
	if n > uint64(r.left()) {
		r.fail(errShort)
		return ""
	}
	all := dataReader{b: r.b[r.at:][:n]}
	entities := 0
	for ; all.left() > 0; entities++ {
		all.name(MaxName)
		all.name(sharding.MaxEntityID)
	}
	switch {
	case all.err != nil:
		r.fail(all.err)
	case entities > MaxChain:
		r.fail(errLongChain)
	default:
		text := r.b[r.at:][:n]
		r.at += int(n)
		return Chain(text)
	}
	return ""
}
