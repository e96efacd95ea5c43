package trust

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"strings"

	"filippo.io/edwards25519"
)

// Key is an ed25519 public key under which signatures mean something.
type Key [ed25519.PublicKeySize]byte

// String gives it in base64, as signing_keys has it.
func (k Key) String() string { return base64.StdEncoding.EncodeToString(k[:]) }

// ParseKey reads a public key: base64 of its 32 bytes. What is no point of the curve,
// or one under which anybody can sign (of small order, as all zeros), is refused.
func ParseKey(text string) (k Key, err error) {
	raw, err := base64.StdEncoding.Strict().DecodeString(strings.TrimSpace(text))
	switch {
	case text == "":
		return k, errors.New("the key is empty")
	case err != nil:
		return k, errors.New("invalid key: want base64 of the 32 bytes of an ed25519 public key, as printed by " +
			"drover strategy keygen")
	case len(raw) == ed25519.PrivateKeySize:
		return k, errors.New("64 bytes: this may be a private key, which does not belong here; want base64 of the 32 " +
			"bytes of an ed25519 public key")
	case len(raw) != len(k):
		return k, errors.New("invalid key: wrong length; an ed25519 public key has 32 bytes")
	}
	if err := checkPoint(raw); err != nil {
		return k, err
	}
	return Key(raw), nil
}

// checkPoint refuses what is no point in its one encoding, and points whose order divides 8.
func checkPoint(raw []byte) error {
	p, err := new(edwards25519.Point).SetBytes(raw)
	if err != nil || !bytes.Equal(p.Bytes(), raw) { // it takes other encodings, too
		return errors.New("invalid key: these 32 bytes are not a point on the ed25519 curve; copy the " +
			"whole public key")
	}
	if new(edwards25519.Point).MultByCofactor(p).Equal(edwards25519.NewIdentityPoint()) == 1 {
		return errors.New("invalid key: it is a point of small order, for which anybody can forge signatures")
	}
	return nil
}

// NewKeyFile gives a private key as the PEM file that openssl writes too (PKCS #8), and its public half.
func NewKeyFile() (file []byte, public Key, err error) {
	pub, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, public, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, public, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), Key(pub), nil
}

// ParseKeyFile reads such a file. Its errors say nothing of what stands in it.
func ParseKeyFile(file []byte) (ed25519.PrivateKey, error) {
	block, _ := pem.Decode(file)
	if block == nil || block.Type != "PRIVATE KEY" {
		return nil, errors.New("no private key in PEM (want PRIVATE KEY, as drover strategy keygen or openssl " +
			"genpkey -algorithm ed25519 writes it)")
	}
	k, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, errors.New("the private key cannot be read; if it is encrypted, decrypt it first")
	}
	private, ok := k.(ed25519.PrivateKey)
	if !ok {
		return nil, errors.New("the private key is not an ed25519 key")
	}
	return private, nil
}
