package trust

import (
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"math/rand"
	"strings"
	"testing"

	"github.com/droverhq/drover/internal/base/digest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func newKey(t *testing.T) (ed25519.PrivateKey, Key) {
	t.Helper()
	file, public, err := NewKeyFile()
	require.NoError(t, err)
	private, err := ParseKeyFile(file)
	require.NoError(t, err)
	parsed, err := ParseKey(public.String())
	require.NoError(t, err)
	require.Equal(t, public, parsed)
	return private, public
}

// Pins and signatures are enforced when set.
func TestJudge(t *testing.T) {
	private, public := newKey(t)
	stranger, another := newKey(t)
	module, other := digest.Of([]byte("module")), digest.Of([]byte("other"))
	good := Sign(private, module)
	truncated := good
	clear(truncated[32:])
	plain := Signature(ed25519.Sign(private, module[:]))                           // without the domain
	raw := Signature(ed25519.Sign(private, []byte(hex.EncodeToString(module[:])))) // likewise
	pinned, signed := Policy{Pin: &module}, Policy{Keys: []Key{another, public}}
	both := Policy{Pin: &module, Keys: []Key{public}}
	for name, c := range map[string]struct {
		policy  Policy
		digest  [32]byte
		builtin bool
		by      []Signature
		want    Reason
	}{
		"nothing is demanded":         {Policy{}, module, false, nil, 0},
		"the pinned one":              {pinned, module, false, nil, 0},
		"another than the pinned one": {pinned, other, false, []Signature{Sign(private, other)}, OtherDigest},
		"another, built in":           {pinned, other, true, nil, OtherDigest},
		"signed by the second key":    {signed, module, false, []Signature{good}, 0},
		"a good one after bad ones":   {signed, module, false, []Signature{{}, truncated, good}, 0},
		"unsigned":                    {signed, module, false, nil, Unsigned},
		"built in, unsigned":          {signed, module, true, nil, 0},
		"signed by a stranger": {Policy{Keys: []Key{public}}, module, false,
			[]Signature{Sign(stranger, module)}, NotBySigners},
		"a signature of another module":  {signed, module, false, []Signature{Sign(private, other)}, NotBySigners},
		"half a signature":               {signed, module, false, []Signature{truncated}, NotBySigners},
		"all zeros":                      {signed, module, false, []Signature{{}}, NotBySigners},
		"a signature of the bare digest": {signed, module, false, []Signature{plain, raw}, NotBySigners},
		"pinned and signed":              {both, module, false, []Signature{good}, 0},
		"pinned and unsigned":            {both, module, false, nil, Unsigned},
	} {
		err := c.policy.Judge(c.digest, c.builtin, c.by)
		if c.want == 0 {
			assert.NoError(t, err, name)
			continue
		}
		var r *Refusal
		if assert.ErrorAs(t, err, &r, name) {
			assert.Equal(t, c.want, r.Reason, name)
			assert.Contains(t, r.Error(), hex.EncodeToString(c.digest[:]), name)
			assert.NotEmpty(t, r.Hint(), name)
		}
	}
}

// What is signed is part of the contract with openssl and with older releases: docs/strategies/deploying.md has the
// same.
func TestMessage(t *testing.T) {
	assert.Equal(t, "drover-strategy-v1 sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08",
		string(Message(sha256.Sum256([]byte("test")))))
}

// Made with openssl as docs/strategies/deploying.md has it: its keys and signatures are taken as they come.
func TestKeysAndSignaturesOfOpenssl(t *testing.T) {
	private, err := ParseKeyFile([]byte("-----BEGIN PRIVATE " +
		"KEY-----\nMC4CAQAwBQYDK2VwBCIEINrYXPkDzd9LTMFj432uFlSMH6umXtK2RM6e6uQqYzUc\n-----END PRIVATE KEY-----\n"))
	require.NoError(t, err)
	public, err := ParseKey("iRCaecyS5FtqyQ7gj2CmgFnFzAk8kJyXuB+NSRJCY2g=")
	require.NoError(t, err)
	signature, err := ParseSignature([]byte("t9OnM2+LkSizqbFKoThA+cWRXoxAxHIIOU6pRFWeYZM2rWsKP4Sp2AFXxNCFLbtvh5T0IrxzVgnMxFl7HPL7Bg=="))
	require.NoError(t, err)
	digest := sha256.Sum256([]byte("module"))
	assert.NoError(t, Policy{Keys: []Key{public}}.Judge(digest, false, []Signature{signature}))
	assert.Equal(t, signature, Sign(private, digest))
}

func TestParseSignature(t *testing.T) {
	private, _ := newKey(t)
	s := Sign(private, [32]byte{1})
	for _, text := range []string{s.String(), s.String() + "\n", "  " + s.String() + "\r\n", string(s[:])} {
		got, err := ParseSignature([]byte(text))
		assert.NoError(t, err)
		assert.Equal(t, s, got)
	}
	for _, text := range []string{"", "x", s.String()[:80], s.String() + "AAAA", string(s[:63]), string(s[:]) + "x",
		strings.Repeat("A", 1<<20), base64.URLEncoding.EncodeToString(s[:63])} {
		_, err := ParseSignature([]byte(text))
		assert.ErrorIs(t, err, ErrSignature)
	}
}

func point(t *testing.T, h string) string {
	t.Helper()
	b, err := hex.DecodeString(h)
	require.NoError(t, err)
	require.Len(t, b, 32)
	return base64.StdEncoding.EncodeToString(b)
}

// Keys that stand for nobody, or for everybody, are refused whatever they look like.
func TestBadKeysAreRefused(t *testing.T) {
	zeros := strings.Repeat("0", 62)
	for name, text := range map[string]string{
		"empty":                    "",
		"no base64":                "not a key!",
		"too short":                base64.StdEncoding.EncodeToString(make([]byte, 31)),
		"a private key":            base64.StdEncoding.EncodeToString(make([]byte, 64)),
		"the identity":             point(t, "01"+zeros),
		"all zeros, of order 4":    point(t, "00"+zeros),
		"all zeros with a sign":    point(t, "00"+zeros[:60]+"80"),
		"of order 2":               point(t, "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f"),
		"of order 8":               point(t, "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05"),
		"of order 8, its negative": point(t, "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc85"),
		"of order 8, another":      point(t, "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a"),
		"not reduced":              point(t, "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f"),
		"all ones":                 point(t, strings.Repeat("ff", 32)),
		"no point":                 point(t, "02"+zeros),
		"the identity with a sign": point(t, "01"+zeros[:60]+"80"),
	} {
		_, err := ParseKey(text)
		assert.Error(t, err, name)
	}
}

// Why keys of small order are refused: the library takes forged signatures for good ones under them.
func TestAnybodySignsForASmallOrder(t *testing.T) {
	identity := ed25519.PublicKey(append([]byte{1}, make([]byte, 31)...))
	var forged Signature // R is the identity, S is 0
	forged[0] = 1
	require.True(t, ed25519.Verify(identity, Message(sha256.Sum256([]byte("anything"))), forged[:]))
	_, err := ParseKey(base64.StdEncoding.EncodeToString(identity))
	assert.ErrorContains(t, err, "small order")
}

// Real keys pass.
func TestGoodKeys(t *testing.T) {
	source := rand.New(rand.NewSource(1))
	for range 50 {
		public, _, err := ed25519.GenerateKey(source)
		require.NoError(t, err)
		_, err = ParseKey(base64.StdEncoding.EncodeToString(public))
		assert.NoError(t, err)
	}
}

func TestKeyFiles(t *testing.T) {
	large, err := rsa.GenerateKey(rand.New(rand.NewSource(1)), 2048)
	require.NoError(t, err)
	der, err := x509.MarshalPKCS8PrivateKey(large)
	require.NoError(t, err)
	for name, file := range map[string]string{
		"nothing": "", "text": "secret words", "public": "-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n",
		"garbage": "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n",
		"rsa":     string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})),
	} {
		_, err := ParseKeyFile([]byte(file))
		if assert.Error(t, err, name) {
			assert.NotContains(t, err.Error(), "AAAA")
			assert.NotContains(t, err.Error(), "secret")
		}
	}
}

func TestNewPolicy(t *testing.T) {
	_, public := newKey(t)
	p, err := NewPolicy(digest.Of(nil).String(), []string{public.String()})
	require.NoError(t, err)
	assert.Equal(t, digest.Of(nil), *p.Pin)
	assert.Equal(t, []Key{public}, p.Keys)
	p, err = NewPolicy("", nil)
	require.NoError(t, err)
	assert.True(t, p.Empty())
	for _, bad := range []string{"x", digest.Of(nil).Hex(), digest.Of(nil).String() + "00"} {
		_, err = NewPolicy(bad, nil)
		assert.Error(t, err)
	}
	_, err = NewPolicy("", []string{public.String(), ""})
	assert.Error(t, err, "one bad key is not passed over")
}
