// Package trust judges whether a module may be the strategy of a type: by the digest that node.toml pins, and by
// ed25519 signatures. It reads no file, and imports only package digest of Drover.
package trust

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/base/digest"
)

// Context stands before what is signed, so that a signature of a strategy is one of nothing else.
const Context = "drover-strategy-v1 "

// Message is what is signed for a module: Context and its digest as text, without an end of line.
//
//	drover-strategy-v1 sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08
func Message(d digest.Digest) []byte {
	return []byte(Context + d.String())
}

// Signature is an ed25519 signature.
type Signature [ed25519.SignatureSize]byte

// String gives it in base64.
func (s Signature) String() string { return base64.StdEncoding.EncodeToString(s[:]) }

// Sign signs a module.
func Sign(key ed25519.PrivateKey, d digest.Digest) Signature {
	return Signature(ed25519.Sign(key, Message(d)))
}

// ErrSignature says that bytes are no signature.
var ErrSignature = errors.New("not an ed25519 signature (want 64 bytes, raw or in base64)")

// maxSignatureText is more than any text form of a signature has.
const maxSignatureText = 256

// ParseSignature reads a signature as 64 bytes, which openssl writes, or as
// base64, which drover writes, with white space round it.
func ParseSignature(b []byte) (s Signature, err error) {
	if len(b) == len(s) {
		return Signature(b), nil
	}
	if len(b) > maxSignatureText {
		return s, ErrSignature
	}
	raw, err := base64.StdEncoding.Strict().DecodeString(string(bytes.TrimSpace(b)))
	if err != nil || len(raw) != len(s) {
		return s, ErrSignature
	}
	return Signature(raw), nil
}

// Policy is what a node's file demands of the modules of a type. The zero value demands nothing.
type Policy struct {
	Pin  *digest.Digest // the one digest
	Keys []Key          // one of them must have signed
}

// NewPolicy reads digest and signing_keys of a [[type]]; an empty pin is none.
func NewPolicy(pin string, keys []string) (p Policy, err error) {
	if pin != "" {
		d, err := digest.Parse(pin)
		if err != nil {
			return p, err
		}
		p.Pin = &d
	}
	for _, text := range keys {
		k, err := ParseKey(text)
		if err != nil {
			return Policy{}, err
		}
		p.Keys = append(p.Keys, k)
	}
	return p, nil
}

// Empty says that anything is allowed.
func (p Policy) Empty() bool { return p.Pin == nil && len(p.Keys) == 0 }

// Reason says why a module is not allowed.
type Reason uint8

// The reasons.
const (
	OtherDigest  Reason = iota + 1 // than the pinned one
	Unsigned                       // there is no signature
	NotBySigners                   // there are signatures, and none is of this module by one of the keys
)

// String names the reason.
func (r Reason) String() string {
	switch r {
	case OtherDigest:
		return "other digest"
	case Unsigned:
		return "unsigned"
	case NotBySigners:
		return "not by a signing key"
	}
	return "unknown"
}

// Refusal is the error of Judge.
type Refusal struct {
	Reason Reason
	Digest digest.Digest // of the module
	Pin    digest.Digest // with OtherDigest
}

// Error says what is wrong with the module.
func (r *Refusal) Error() string {
	module := "module " + r.Digest.String()
	switch r.Reason {
	case OtherDigest:
		return fmt.Sprintf("%s does not match the pinned digest, %s", module, r.Pin)
	case Unsigned:
		return module + " has no signature, and signing_keys requires one"
	default:
		return module + " has no valid signature by any of signing_keys"
	}
}

// Hint gives the next step.
func (r *Refusal) Hint() string {
	switch r.Reason {
	case OtherDigest:
		return "change digest in node.toml of every coordinator (and send them SIGHUP) first, or use the pinned module"
	case Unsigned:
		return "sign it: drover strategy sign FILE --key KEY; FILE.sig is then sent with the module"
	default:
		return "sign the final build with a key that is listed in signing_keys: drover strategy sign FILE --key KEY"
	}
}

// Judge says whether a module may be run; the error is a *Refusal. builtin modules are part of the program,
// whose origin is not for node.toml to say: they need no signature, and are pinned like any other.
func (p Policy) Judge(d digest.Digest, builtin bool, signatures []Signature) error {
	if p.Pin != nil && *p.Pin != d {
		return &Refusal{OtherDigest, d, *p.Pin}
	}
	if len(p.Keys) == 0 || builtin {
		return nil
	}
	if len(signatures) == 0 {
		return &Refusal{Reason: Unsigned, Digest: d}
	}
	if slices.ContainsFunc(signatures, func(s Signature) bool { return p.Signed(d, s) }) {
		return nil
	}
	return &Refusal{Reason: NotBySigners, Digest: d}
}

// Signed says whether a signature is one of a module by one of the keys.
func (p Policy) Signed(d digest.Digest, s Signature) bool {
	message := Message(d)
	return slices.ContainsFunc(p.Keys, func(k Key) bool { return ed25519.Verify(k[:], message, s[:]) })
}
