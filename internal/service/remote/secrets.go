package remote

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"slices"
	"strconv"
	"time"

	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/base/secretfile"
)

// Header carries the signatures of a call: t=SECONDS,s=HEX, with one s for each secret.
const Header = "Drover-Call"

// signer keeps the keyed hashes of the secrets that it has used last.
type signer struct {
	secrets [][]byte
	macs    []hash.Hash
	sum     [sha256.Size]byte
}

// append appends the value of Header. A signature is the HMAC-SHA256 of the time, a full stop and the body.
func (s *signer) append(b []byte, secrets [][]byte, now time.Time, body []byte) []byte {
	if !slices.EqualFunc(s.secrets, secrets, bytes.Equal) {
		s.secrets, s.macs = secrets, nil
		for _, secret := range secrets {
			s.macs = append(s.macs, hmac.New(sha256.New, secret))
		}
	}
	b = append(b, "t="...)
	from := len(b)
	b = strconv.AppendInt(b, now.Unix(), 10)
	seconds := b[from:]
	for _, mac := range s.macs {
		mac.Reset()
		mac.Write(seconds)
		mac.Write(fullStop)
		mac.Write(body)
		b = hex.AppendEncode(append(b, ",s="...), mac.Sum(s.sum[:0]))
	}
	return b
}

var fullStop = []byte{'.'}

const (
	maxSecrets    = 8
	maxSecretFile = 64 << 10
)

// SecretFile reads a file with one secret a line, and returns a value for Config.Secrets, which is nil if path is
// empty. If w is not nil, it reloads the file under the name.
func SecretFile(w *reload.Watcher, name, path string) (func() [][]byte, error) {
	if path == "" {
		return nil, nil
	}
	value, err := reload.Open(w, name, []string{path}, func(contents [][]byte) (secrets [][]byte, err error) {
		if secrets, err = secretfile.Parse(contents[0]); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		if len(secrets) == 0 || len(secrets) > maxSecrets || len(contents[0]) > maxSecretFile {
			return nil, fmt.Errorf("%s must have 1 to %d secrets, one a line, in at most 64 KiB: make one with "+
				"'openssl rand -hex 32'", path, maxSecrets)
		}
		return secrets, nil
	})
	if err != nil {
		return nil, fmt.Errorf("cannot load the secret file: %w", err)
	}
	return value.Get, nil
}
