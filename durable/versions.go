package durable

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/droverhq/drover/internal/data/codec"
)

var errNewerVersion = errors.New("run the newer program")

// chain leads from each older version of something that is kept to the present one.
type chain struct {
	what    string // a state, an event
	part    string // the function that adds a link
	version int
	is      reflect.Type // of the present version
	older   map[int]upgrade
}

// upgrade makes a value of the next version out of an encoded one.
type upgrade struct {
	from, to reflect.Type
	do       func([]byte) ([]byte, error)
	fromJSON func([]byte) (old any, err error)
}

// From says how a state of an older version becomes one of the next version. What Old does not have is forgotten.
func From[S, Old, Next any](version int, do func(Old) Next) Part[S] {
	return func(k *kindOf[S]) error { return add(&k.kind.states, version, do) }
}

// FromEvent says how an event of an older version becomes one of the next version. What Old does not have is
// forgotten.
func FromEvent[S, E, Old, Next any](e Event[S, E], version int, do func(Old) Next) Part[S] {
	return func(k *kindOf[S]) error { return add(&k.kind.event(e.Name).chain, version, do) }
}

func add[Old, Next any](c *chain, version int, do func(Old) Next) error {
	if _, twice := c.older[version]; twice {
		return fmt.Errorf("%s(%d) of %s is there twice", c.part, version, c.what)
	}
	if c.older == nil {
		c.older = map[int]upgrade{}
	}
	c.older[version] = upgrade{
		from:     reflect.TypeFor[Old](),
		to:       reflect.TypeFor[Next](),
		fromJSON: decodeJSON[Old],
		do: func(b []byte) ([]byte, error) {
			old, _, err := read[Old](b)
			if err != nil {
				return nil, err
			}
			b, err = encodeValue(new(do(old)), codec.Stored)
			if err != nil {
				return nil, fmt.Errorf("the result of durable.%s cannot be stored: %w", c.part, err)
			}
			return b, nil
		},
	}
	return nil
}

// check sees that each older version has a way to the present one.
func (c *chain) check() error {
	next := c.is
	for v := c.version - 1; v >= 1; v-- {
		u, there := c.older[v]
		switch {
		case !there:
			return fmt.Errorf("%s has version %d, but no conversion from version %d to version %d: add "+
				"durable.%s", c.what, c.version, v, v+1, c.part)
		case u.to != next:
			return fmt.Errorf("%s(%d) of %s gives a %s, and version %d is a %s", c.part, v, c.what, u.to, v+1, next)
		}
		next = u.from
	}
	for v := range c.older { // unordered: any one will do
		if v < 1 || v >= c.version {
			return fmt.Errorf("%s(%d) of %s must name an older version: the current one is %d", c.part, v, c.what,
				c.version)
		}
	}
	return nil
}

// present brings a value to the present version.
func (c *chain) present(version int, b []byte) (_ []byte, err error) {
	if version > c.version {
		return nil, fmt.Errorf("it has version %d, and this program knows versions up to %d: %w",
			version, c.version, errNewerVersion)
	}
	for ; version < c.version; version++ {
		b, err = c.older[version].do(b)
		if err != nil {
			return nil, fmt.Errorf("from version %d: %w", version, err)
		}
	}
	return b, nil
}

// decode reads a state of any version that there was.
func (c *chain) decode(kept []byte) (any, image, error) {
	version, b, err := openVersioned(kept)
	if err != nil {
		return nil, image{}, err
	}
	b, err = c.present(version, b)
	if err != nil {
		return nil, image{}, err
	}
	s, whole, err := readAs(c.is, b)
	if err != nil {
		return nil, image{}, fmt.Errorf("%w: if its type has changed, raise Options.Version and add durable.From, or "+
			"run the program that wrote it", err)
	}
	known := b
	if !whole {
		known, err = encodeValue(s, codec.Unchecked)
	}
	return s, image{all: b, known: known}, err
}
