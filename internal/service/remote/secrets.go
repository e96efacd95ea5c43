package remote

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"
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
	maxSecrets     = 8
	maxSecretFile  = 64 << 10
	rereadInterval = time.Second
)

// ReadSecrets reads a file with one secret a line. It ignores empty lines, and white space around a secret.
func ReadSecrets(path string) (secrets [][]byte, err error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() { // opening a pipe would block
		return nil, fmt.Errorf("the secret file %s is not a regular file", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the secret file: %w", err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxSecretFile+1))
	if err != nil {
		return nil, fmt.Errorf("cannot read the secret file: %w", err)
	}
	for line := range bytes.Lines(bytes.TrimPrefix(data, []byte("\uFEFF"))) {
		if line = bytes.TrimSpace(line); len(line) > 0 {
			secrets = append(secrets, line)
		}
	}
	if len(secrets) == 0 || len(secrets) > maxSecrets || len(data) > maxSecretFile {
		return nil, fmt.Errorf("the secret file %s must have 1 to %d secrets, one a line, in at most 64 KiB: make one "+
			"with 'openssl rand -hex 32'", path, maxSecrets)
	}
	return secrets, nil
}

// SecretFile reads a secret file and returns a value for Config.Secrets, which is nil if path is empty. The function
// reads the file again at most once a second. If that fails, it keeps the secrets that it has, and warns if log is
// not nil.
func SecretFile(path string, log *slog.Logger) (func() [][]byte, error) {
	if path == "" {
		return nil, nil
	}
	secrets, err := ReadSecrets(path)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	read, failing := time.Now(), false
	return func() [][]byte {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(read) < rereadInterval {
			return secrets
		}
		fresh, err := ReadSecrets(path)
		if err == nil {
			secrets = fresh
		} else if !failing && log != nil {
			log.Warn("calls to a service are signed with the previous secrets", "error", err)
		}
		read, failing = time.Now(), err != nil
		return secrets
	}, nil
}
