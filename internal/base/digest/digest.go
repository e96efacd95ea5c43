// Package digest is how modules and inputs are named: by the SHA-256 of their bytes, as people and files write it.
package digest

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
)

// Prefix begins the text of every digest.
const Prefix = "sha256:"

// Digest is the SHA-256 of something's bytes.
type Digest [sha256.Size]byte

// Of gives the digest of b.
func Of(b []byte) Digest { return sha256.Sum256(b) }

// Parse reads Prefix and 64 hexadecimal digits.
func Parse(s string) (d Digest, err error) {
	digits, ok := strings.CutPrefix(s, Prefix)
	if b, err := hex.DecodeString(digits); ok && err == nil && len(b) == len(d) {
		return Digest(b), nil
	}
	return d, fmt.Errorf("%s is not a digest (want %s and 64 hexadecimal digits)", quote(s), Prefix)
}

// quote gives the beginning of what should have been a digest: it may be a whole file.
func quote(s string) string {
	const most = 80
	if len(s) > most {
		s = strings.ToValidUTF8(s[:most], "") + "…"
	}
	return fmt.Sprintf("%q", s)
}

// String gives the text that Parse reads.
func (d Digest) String() string { return Prefix + d.Hex() }

// Hex gives the digits alone, as files are named by them.
func (d Digest) Hex() string { return hex.EncodeToString(d[:]) }

// MarshalText implements encoding.TextMarshaler.
func (d Digest) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(b []byte) error {
	v, err := Parse(string(b))
	if err == nil {
		*d = v
	}
	return err
}
