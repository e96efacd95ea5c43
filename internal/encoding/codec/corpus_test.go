package codec_test

import (
	"encoding/json"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// The corpus has the types that reflect cannot make: those with methods, recursive ones, and unexported embedded ones.

type money struct {
	cents    int64
	currency string
}

func (m money) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%d %q", m.cents, m.currency), nil
}
func (m *money) UnmarshalText(b []byte) error {
	_, err := fmt.Sscanf(string(b), "%d %q", &m.cents, &m.currency)
	return err
}
func (m money) IsZero() bool { return m.cents == 0 }

// secret has JSON methods with pointer receivers.
type secret struct{ n int }

func (s *secret) MarshalJSON() ([]byte, error) { return json.Marshal([]int{s.n}) }
func (s *secret) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, &[]*int{&s.n}) }

// renamed writes a field that is tagged json:"-" in its own way.
type renamed struct {
	N int `json:"-"`
}

func (r renamed) MarshalJSON() ([]byte, error)  { return json.Marshal(r.N) }
func (r *renamed) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, &r.N) }

type uuid [16]byte

func (u uuid) MarshalBinary() ([]byte, error)  { return u[:], nil }
func (u *uuid) UnmarshalBinary(b []byte) error { copy(u[:], b); return nil }

// level has text methods, but the library has always stored it as a number.
type level int

func (l level) MarshalText() ([]byte, error) { return []byte("L" + strconv.Itoa(int(l))), nil }
func (l *level) UnmarshalText(b []byte) (err error) {
	*(*int)(l), err = strconv.Atoi(strings.TrimPrefix(string(b), "L"))
	return err
}

type pair struct{ a, b int8 }

func (p *pair) MarshalCBOR() ([]byte, error) { return cbor.Marshal([]int8{p.a, p.b}) }
func (p *pair) UnmarshalCBOR(b []byte) error { return cbor.Unmarshal(b, &[]*int8{&p.a, &p.b}) }

type (
	lossyText   struct{ kept, lost int }
	lossyBinary struct{ Kept, Lost uint8 }
	writeOnly   struct{ N uint8 }
	jsonOnly    struct{ n int }
	byValue     struct{ N uint8 } // its unmarshaler changes a copy
	readOnly    struct{ N uint8 }
)

func (l lossyText) MarshalText() ([]byte, error) { return []byte(strconv.Itoa(l.kept)), nil }
func (l *lossyText) UnmarshalText(b []byte) (err error) {
	l.kept, err = strconv.Atoi(string(b))
	return err
}
func (l lossyBinary) MarshalBinary() ([]byte, error)  { return []byte{l.Kept}, nil }
func (l *lossyBinary) UnmarshalBinary(b []byte) error { l.Kept = b[0]; return nil }
func (w writeOnly) MarshalBinary() ([]byte, error)    { return []byte{w.N}, nil }
func (j jsonOnly) MarshalJSON() ([]byte, error)       { return json.Marshal(j.n) }
func (v byValue) MarshalBinary() ([]byte, error)      { return []byte{v.N}, nil }
func (v byValue) UnmarshalBinary([]byte) error        { return nil }
func (r *readOnly) UnmarshalCBOR([]byte) error        { return nil }

type (
	base struct {
		ID   int
		Note string `json:",omitempty"`
	}
	Extra struct {
		Tags []string `json:",omitempty"`
	}
	Other struct{ ID int }
	count int //nolint:unused // reflection reads it

	tree struct {
		Share *big.Rat
		Kids  []tree
		Next  *tree
	}
	embedsUnexported struct {
		*base
		*Extra
	}
	embedsNamed struct {
		*base `json:"base"`
	}
	date    struct{ time.Time }
	integer struct{ big.Int }
	tuple   struct {
		_ struct{} `cbor:",toarray"`
		A int
		base
		R big.Rat
	}

	sameName struct {
		base
		Other
	}
	shadows struct {
		base
		ID int
	}
	besideTime struct {
		time.Time
		Note string
	}
	besideURL struct {
		url.URL
		Note string
	}
	besideInt struct {
		big.Int
		Unit string
	}
	besideIntPointer struct {
		*big.Int
		Unit string
	}
	twoMarshalers struct {
		time.Time
		netip.Addr
	}
	embedsNumber struct {
		count //nolint:unused // reflection reads it
		N     int
	}
	tupleWithPointer struct {
		_ struct{} `cbor:",toarray"`
		*Other
	}
)

func typesOf(values ...any) (types []reflect.Type) {
	for _, v := range values {
		types = append(types, reflect.TypeOf(v))
	}
	return types
}

var (
	keyTypes = typesOf("", 0, uint8(0), false, 0.0, uuid{}, netip.Addr{}, level(0), money{}, Other{}, [2]int16{})
	// No value of these types may be refused.
	ordinaryTypes = append(typesOf(
		int8(0), int64(0), uint64(0), float32(0), []byte{}, [3]byte{}, time.Time{}, time.Duration(0), big.Int{},
		big.Rat{}, big.Float{}, url.URL{}, net.IP{}, netip.Prefix{}, json.RawMessage{}, json.Number(""), secret{},
		renamed{}, pair{}, tree{}, map[string]string{},
		embedsUnexported{}, embedsNamed{}, date{}, integer{}, tuple{}, struct{}{},
	), keyTypes...)
	hazardousTypes = typesOf(
		lossyText{}, lossyBinary{}, writeOnly{}, jsonOnly{}, byValue{}, readOnly{}, sameName{}, shadows{},
		besideTime{}, besideURL{}, besideInt{}, besideIntPointer{}, twoMarshalers{}, embedsNumber{},
		tupleWithPointer{}, map[*int]int{}, map[time.Time]int{}, new(*int), complex64(0),
	)
)
