package pluginapi

import (
	"math"
	"math/bits"
)

// Config is a strategy's own table of node.toml, as CBOR. nil is an empty table. Each getter returns def where the key
// is missing, and a *ConfigError that names the key where it holds another kind of value. Keys that nobody asks for are
// no error: a type's configuration outlives a change of its strategy.
type Config []byte

// NewConfig encodes a table. Its values are nil, bool, int, int64, uint64, float64, string, []any or map[string]any;
// anything else is an *EncodeError that names the key.
func NewConfig(table map[string]any) (Config, error) {
	b, err := appendValue(nil, table)
	if err != nil {
		return nil, atKey(err, "config")
	}
	return b, nil
}

// lookup returns a reader that stands at the value of a key.
func (c Config) lookup(key string) (r *reader, found bool, err error) {
	if len(c) == 0 {
		return nil, false, nil
	}
	all := &reader{data: c}
	err = all.fields(func(k string) error {
		raw, err := all.raw()
		if err == nil && k == key {
			r, found = &reader{data: raw}, true
		}
		return err
	})
	if err == nil {
		err = all.end()
	}
	if err != nil {
		return nil, false, &ConfigError{Message: err.Error()}
	}
	return r, found, nil
}

func wrongKind(key string, r *reader, want string) error {
	r.pos = 0
	return &ConfigError{Key: key, Message: "want " + want + ", got " + r.kind()}
}

// Keys returns the keys of the table, in the order in which they are encoded.
func (c Config) Keys() ([]string, error) {
	if len(c) == 0 {
		return nil, nil
	}
	var keys []string
	r := &reader{data: c}
	err := r.fields(func(k string) error {
		keys = append(keys, clone(k))
		return r.skip(0)
	})
	if err == nil {
		err = r.end()
	}
	if err != nil {
		return nil, &ConfigError{Message: err.Error()}
	}
	return keys, nil
}

// Uint returns a whole number of at least 0.
func (c Config) Uint(key string, def uint64) (uint64, error) {
	r, found, err := c.lookup(key)
	if err != nil || !found {
		return def, err
	}
	n, err := r.uint()
	if err != nil {
		return def, wrongKind(key, r, "a whole number of at least 0")
	}
	return n, nil
}

// Int returns a whole number.
func (c Config) Int(key string, def int64) (int64, error) {
	r, found, err := c.lookup(key)
	if err != nil || !found {
		return def, err
	}
	if v, err := r.value(0); err == nil {
		if n, ok := v.(int64); ok {
			return n, nil
		}
	}
	return def, wrongKind(key, r, "a whole number")
}

// Float returns a number; a whole one is taken for a float.
func (c Config) Float(key string, def float64) (float64, error) {
	r, found, err := c.lookup(key)
	if err != nil || !found {
		return def, err
	}
	v, err := r.value(0)
	if err == nil {
		switch n := v.(type) {
		case float64:
			return n, nil
		case int64:
			return float64(n), nil
		}
	}
	return def, wrongKind(key, r, "a number")
}

// String returns a text.
func (c Config) String(key, def string) (string, error) {
	r, found, err := c.lookup(key)
	if err != nil || !found {
		return def, err
	}
	s, err := r.text()
	if err != nil {
		return def, wrongKind(key, r, "text")
	}
	return s, nil
}

// Bool returns a boolean.
func (c Config) Bool(key string, def bool) (bool, error) {
	r, found, err := c.lookup(key)
	if err != nil || !found {
		return def, err
	}
	if b := r.peek(); b == simpleTrue || b == simpleFalse {
		return b == simpleTrue, nil
	}
	return def, wrongKind(key, r, "true or false")
}

// Strings returns a list of texts.
func (c Config) Strings(key string, def []string) ([]string, error) {
	r, found, err := c.lookup(key)
	if err != nil || !found {
		return def, err
	}
	it, err := r.array()
	if err != nil {
		return def, wrongKind(key, r, "a list of texts")
	}
	list := []string{}
	for r.next(&it) {
		s, err := r.text()
		if err != nil {
			return def, &ConfigError{Key: key, Message: "want a list of texts, got " + r.kind() + " in it"}
		}
		list = append(list, s)
	}
	return list, nil
}

// Table returns a table within the table, nil where the key is missing.
func (c Config) Table(key string) (Config, error) {
	r, found, err := c.lookup(key)
	if err != nil || !found {
		return nil, err
	}
	if r.peek()&0xe0 != majorMap {
		return nil, wrongKind(key, r, "a table")
	}
	return Config(r.data), nil
}

// Share returns a part of a whole, a number from 0 to 1, rounded to parts per billion.
func (c Config) Share(key string, def Share) (Share, error) {
	f, err := c.Float(key, 0)
	if err != nil {
		return def, err
	}
	if _, found, _ := c.lookup(key); !found {
		return def, nil
	}
	if !(f >= 0 && f <= 1) {
		return def, &ConfigError{Key: key, Message: "want a number from 0 to 1"}
	}
	return shareOf(f), nil
}

// shareOf rounds a float from 0 to 1 to parts per billion, in integers alone.
func shareOf(f float64) Share {
	b := math.Float64bits(f)
	exp, frac := int(b>>52&0x7ff), b&(1<<52-1)
	if exp == 0 { // below 2^-1022
		return 0
	}
	// f = mantissa × 2^-shift with shift of 52 or more, as f is at most 1; the product is below 2^83.
	mantissa, shift := frac|1<<52, uint(1075-exp)
	hi, lo := bits.Mul64(mantissa, uint64(Whole))
	if shift >= 100 {
		return 0
	}
	if shift > 64 {
		return Share((hi + 1<<(shift-65)) >> (shift - 64))
	}
	lo, carry := bits.Add64(lo, 1<<(shift-1), 0)
	hi += carry
	if shift == 64 {
		return Share(hi)
	}
	return Share(hi<<(64-shift) | lo>>shift)
}

// MoveLimits are the limits on the moves of one rebalance that a strategy takes from its configuration, under the keys
// that the built-in ones share: max_moves and max_moves_share.
type MoveLimits struct {
	Moves uint64 // most moves; 0 moves nothing
	Share Share  // most moves as a part of the shards with a home; one move is always allowed
}

// The limits of a configuration that names none.
const (
	DefaultMaxMoves      uint64 = 3
	DefaultMaxMovesShare        = Whole
)

// NoMoveLimits are the defaults of a strategy that leaves the pace to the host, as the built-in ones do: a plan holds
// all that the host will take.
var NoMoveLimits = MoveLimits{Moves: math.MaxUint64, Share: Whole}

// MoveLimits returns the limits that the table holds, each its default where the key is missing.
func (c Config) MoveLimits() (MoveLimits, error) {
	return c.MoveLimitsOr(MoveLimits{Moves: DefaultMaxMoves, Share: DefaultMaxMovesShare})
}

// MoveLimitsOr is MoveLimits for a strategy with defaults of its own.
func (c Config) MoveLimitsOr(def MoveLimits) (l MoveLimits, err error) {
	if l.Moves, err = c.Uint("max_moves", def.Moves); err != nil {
		return l, err
	}
	l.Share, err = c.Share("max_moves_share", def.Share)
	return l, err
}

// MoveLimitKeys describes the keys that Config.MoveLimits reads.
func MoveLimitKeys() []ConfigKey {
	return MoveLimits{Moves: DefaultMaxMoves, Share: DefaultMaxMovesShare}.Keys()
}

// Keys describes the keys that Config.MoveLimitsOr reads with l as the defaults.
func (l MoveLimits) Keys() []ConfigKey {
	moves := ConfigKey{
		Key:     "max_moves",
		Type:    "uint",
		Default: l.Moves,
		Help:    "most moves of one rebalance; 0 moves nothing",
	}
	if l.Moves == NoMoveLimits.Moves {
		moves.Default, moves.Help = nil, moves.Help+"; not set: as many as the host takes"
	}
	share := ConfigKey{
		Key:     "max_moves_share",
		Type:    "float",
		Default: float64(l.Share) / float64(Whole),
		Help: "most moves of one rebalance as a share of all shards with a home, from 0 to 1; one move is always " +
			"allowed",
	}
	return []ConfigKey{moves, share}
}

// MoveLimit is the most moves that a plan may hold: the smallest of l.Moves, max(1, floor(l.Share × homed)) and what
// the host will take. homed is a number of shards.
func (s *Snapshot) MoveLimit(homed int, l MoveLimits) int {
	return int(min(uint64(max(1, l.Share.Of(homed))), l.Moves, s.MaxMoves))
}
