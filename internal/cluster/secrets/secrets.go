// Package secrets holds a node's current HTTP tokens and gossip keys. Those in files follow the files, and those in
// node.toml follow a reload of the configuration. No change opens an API that required a token, or turns gossip
// encryption on or off.
//
// It has no goroutine. Followers are called under the Store's lock, so they see changes one at a time and in order.
package secrets

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/config"
)

// Store is the secrets of one node. Its methods may be called from any goroutine.
type Store struct {
	log *slog.Logger

	mu       sync.Mutex
	http     config.HTTP // with the inline tokens of the last reload
	tokens   config.Tokens
	onTokens []func(config.Tokens)
	gossip   config.Gossip // as at the start
	keys     []config.Secret
	onKeys   []func([][]byte) error
}

// New returns a Store with the inline secrets of a valid configuration. Open adds those in files.
func New(c *config.Config, log *slog.Logger) *Store {
	return &Store{
		log: log, http: c.HTTP, tokens: c.HTTP.Tokens(config.Tokens{}), gossip: c.Gossip, keys: c.Gossip.Keys,
	}
}

// Open reads the files, and has w reload them. It is called once, before w runs. The error is a config.Errors.
func (s *Store) Open(w *reload.Watcher) error {
	s.mu.Lock()
	h, keysFile := s.http, s.gossip.KeysFile
	if len(s.keys) > 0 {
		s.logKeys()
	}
	s.mu.Unlock()

	var errs config.Errors
	for i, key := range config.TokenFileKeys(h) {
		apply := func(contents []byte) error { return s.loadTokens(key, contents) }
		reject := func(contents []byte) { s.revokeMissing(key, contents) }
		if err := reload.Follow(w, key, h.TokenFiles()[i], apply, reject); err != nil {
			errs = append(errs, errorOf(key, err))
		}
	}
	if keysFile != "" {
		keys, err := reload.Open(w, "gossip.keys", []string{keysFile}, s.parseKeys)
		if err != nil {
			return append(errs, errorOf("gossip.keys", err))
		}
		s.keysLoaded(keys.Get())
		keys.OnChange(s.keysLoaded)
	}
	if len(errs) > 0 {
		return errs
	}
	return nil
}

func errorOf(key string, err error) *config.Error {
	if invalid, ok := errors.AsType[*config.Error](err); ok {
		return invalid
	}
	return &config.Error{Key: key, Message: err.Error()}
}

// Reload applies the inline secrets of a valid configuration, and logs those that need a restart. After an error
// nothing has changed.
func (s *Store) Reload(c *config.Config) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.reloadTokens(c.HTTP); err != nil {
		return err
	}
	switch g := c.Gossip; {
	case g.KeysFile != s.gossip.KeysFile:
		s.log.Warn("gossip keys are unchanged: a change to gossip.keys_file needs a restart")
	case g.Encrypted() != s.gossip.Encrypted():
		s.log.Warn("gossip keys are unchanged: turning encryption on or off needs a restart")
	case g.KeysFile == "":
		s.setKeys(g.Keys)
	}
	return nil
}

func (s *Store) reloadTokens(h config.HTTP) error {
	keepSource := func(role string, inline *config.Secret, file *string, oldInline config.Secret, oldFile string) {
		if *file != "" && *file != oldFile {
			s.log.Warn("the tokens of a role are unchanged: a new path of a token file needs a restart", "role", role)
			*inline, *file = oldInline, oldFile
		}
	}
	keepSource("admin", &h.AdminToken, &h.AdminTokenFile, s.http.AdminToken, s.http.AdminTokenFile)
	keepSource("read", &h.ReadToken, &h.ReadTokenFile, s.http.ReadToken, s.http.ReadTokenFile)
	keepSource("client", &h.ClientToken, &h.ClientTokenFile, s.http.ClientToken, s.http.ClientTokenFile)
	if s.http.HasTokens() && !h.HasTokens() {
		s.log.Warn("no HTTP token is left, so the API refuses requests: opening it needs a restart")
	}
	tokens := h.Tokens(s.tokens)
	if err := h.CheckTokens(tokens); err != nil {
		return err
	}
	s.http = h
	s.setTokens(tokens)
	return nil
}

// FollowTokens calls f with the tokens, now and after each change. If they become empty, the API must stay closed.
func (s *Store) FollowTokens(f func(config.Tokens)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.onTokens = append(s.onTokens, f)
	f(s.tokens)
}

// loadTokens applies the contents of the token file at key, unless a reload has removed that key.
func (s *Store) loadTokens(key string, contents []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	keys := config.TokenFileKeys(s.http)
	all := make([][]byte, len(keys))
	if i := slices.Index(keys, key); i >= 0 {
		all[i] = contents
	}
	tokens, err := s.http.ParseTokens(all, s.tokens)
	if err == nil {
		s.setTokens(tokens)
	}
	return err
}

func (s *Store) revokeMissing(key string, contents []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setTokens(config.RevokeMissing(s.http, s.tokens, key, contents))
}

func (s *Store) setTokens(t config.Tokens) {
	if reflect.DeepEqual(t, s.tokens) {
		return
	}
	s.tokens = t
	for _, f := range s.onTokens {
		f(t)
	}
	// No fingerprints: people choose tokens, and a hash would let a reader of the log test guesses.
	s.log.Info("loaded HTTP tokens", "admin", len(t.Admin), "read", len(t.Read), "client", len(t.Client))
}

// Keys returns the gossip keys. The first encrypts.
func (s *Store) Keys() [][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return decode(s.keys)
}

// FollowKeys calls f with the gossip keys, now and after each change. It returns the error of the first call.
func (s *Store) FollowKeys(f func([][]byte) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.onKeys = append(s.onKeys, f)
	return f(decode(s.keys))
}

// KeyFingerprints identifies the gossip keys without revealing them, in the order of Keys.
func (s *Store) KeyFingerprints() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fingerprints(s.keys)
}

func (s *Store) parseKeys(contents [][]byte) ([]config.Secret, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gossip.ParseKeys(contents[0], s.keys)
}

func (s *Store) keysLoaded(keys []config.Secret) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setKeys(keys)
}

func (s *Store) setKeys(keys []config.Secret) {
	old := s.keys
	if slices.Equal(keys, old) {
		return
	}
	s.keys = keys
	for _, f := range s.onKeys {
		if err := f(decode(keys)); err != nil {
			s.log.Error("cannot apply the gossip keys; restart this node", "error", err)
		}
	}
	s.logKeys()
	// Refusing such a change would lock out a node that has missed a step.
	if len(old) > 0 && (!slices.Contains(old, keys[0]) || !slices.Contains(keys, old[0])) {
		s.log.Warn("this change of gossip keys skips a step of the rotation: gossip fails between this node and "+
			"those that still have its previous keys", "hint", "see docs/operations/security.md#gossip-keys")
	}
}

func (s *Store) logKeys() {
	all := fingerprints(s.keys)
	s.log.Info("loaded gossip keys", "encrypts", all[0], "decrypts", strings.Join(all, ","))
}

func decode(keys []config.Secret) (raw [][]byte) {
	for _, key := range keys {
		b, _ := base64.StdEncoding.DecodeString(key.Reveal()) // validated by package config
		raw = append(raw, b)
	}
	return raw
}

// fingerprints hashes the keys as they are written, so that operators can do the same with sha256sum.
func fingerprints(keys []config.Secret) (all []string) {
	for _, key := range keys {
		sum := sha256.Sum256([]byte(key.Reveal()))
		all = append(all, hex.EncodeToString(sum[:4]))
	}
	return all
}
