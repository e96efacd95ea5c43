package config

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/savedtext"
	"github.com/droverhq/drover/internal/base/tomldoc"
)

const (
	maxGossipKeys = 16 // the transport's handshake has room for no more
	maxFileTokens = 10_000
	tokenRule     = "want at least 16 characters of printable ASCII without spaces"
)

// Tokens are the valid HTTP tokens of each role.
type Tokens struct {
	Admin, Read, Client []Secret
	Names               map[Secret]string // of the tokens that have one; nil if none has
	Scopes              map[Secret]*Scope // likewise; only client tokens have one
}

// namedToken matches a line with a name. A token has no spaces, so no line without a name matches, and a line that
// has lost its token is not valid.
var namedToken = regexp.MustCompile(`^(\S+)[ \t]+as[ \t]+([\pL\pN._@-]{1,64})$`)

// SplitToken splits a line of a token file, which is "TOKEN" or "TOKEN as NAME". It skips a scope.
func SplitToken(line string) (name, token string) {
	_, line, _ = cutScope(line) // an invalid line is returned whole, and is no token
	if m := namedToken.FindStringSubmatch(line); m != nil {
		return m[2], m[1]
	}
	return "", line
}

// Empty reports whether there is no token.
func (t Tokens) Empty() bool { return len(t.Admin)+len(t.Read)+len(t.Client) == 0 }

// tokenRole ties the two keys of a role to its list in a Tokens.
type tokenRole struct {
	key    string // the inline one
	inline Secret
	file   string
	tokens *[]Secret
}

func (h HTTP) roles(t *Tokens) []tokenRole {
	return []tokenRole{
		{"http.tokens.admin", h.AdminToken, h.AdminTokenFile, &t.Admin},
		{"http.tokens.read", h.ReadToken, h.ReadTokenFile, &t.Read},
		{"http.tokens.client", h.ClientToken, h.ClientTokenFile, &t.Client},
	}
}

// source is the key that the role's tokens come from.
func (r tokenRole) source() string {
	if r.file != "" {
		return r.key + "_file"
	}
	return r.key
}

// HasTokens reports whether any token or token file is set, so that requests need a token.
func (h HTTP) HasTokens() bool { return !h.Tokens(Tokens{}).Empty() || len(h.TokenFiles()) > 0 }

// TokenFiles returns the paths of the token files that are set.
func (h HTTP) TokenFiles() (paths []string) {
	for _, r := range h.roles(&Tokens{}) {
		if r.file != "" {
			paths = append(paths, r.file)
		}
	}
	return paths
}

// TokenFileKeys returns the keys of h.TokenFiles, in the same order.
func TokenFileKeys(h HTTP) (keys []string) {
	for _, r := range h.roles(&Tokens{}) {
		if r.file != "" {
			keys = append(keys, r.source())
		}
	}
	return keys
}

// Tokens returns the inline tokens, and those of fromFiles for the roles that have a file.
func (h HTTP) Tokens(fromFiles Tokens) Tokens {
	t := fromFiles
	t.Names, t.Scopes = nil, nil
	for _, r := range h.roles(&t) {
		switch {
		case r.file != "":
			t.Names = copyEntries(t.Names, fromFiles.Names, *r.tokens)
			t.Scopes = copyEntries(t.Scopes, fromFiles.Scopes, *r.tokens)
		case r.inline != "":
			*r.tokens = []Secret{r.inline}
		default:
			*r.tokens = nil
		}
	}
	return t
}

// copyEntries adds the entries of some tokens to a map, which stays nil if there are none.
func copyEntries[V any](to, from map[Secret]V, tokens []Secret) map[Secret]V {
	for _, token := range tokens {
		if v, ok := from[token]; ok {
			if to == nil {
				to = map[Secret]V{}
			}
			to[token] = v
		}
	}
	return to
}

// ParseTokens returns all tokens, given the contents of TokenFiles and the tokens in use. A role whose contents are nil
// keeps its tokens. The error is an *Error.
func (h HTTP) ParseTokens(contents [][]byte, inUse Tokens) (Tokens, error) {
	t := h.Tokens(inUse)
	for _, r := range h.roles(&t) {
		if r.file == "" {
			continue
		}
		text := contents[0]
		contents = contents[1:]
		if text == nil {
			continue
		}
		file := secretFile{key: r.source(), path: r.file, noun: "token", limit: maxFileTokens, problem: tokenProblem}
		file.names = map[Secret]string{}
		if r.tokens == &t.Client {
			file.scopes = map[Secret]*Scope{}
		}
		tokens, err := file.parse(text, *r.tokens)
		if err != nil {
			return Tokens{}, err
		}
		for _, old := range *r.tokens {
			delete(t.Names, old)
			delete(t.Scopes, old)
		}
		*r.tokens = tokens
		t.Names, t.Scopes = copyEntries(t.Names, file.names, tokens), copyEntries(t.Scopes, file.scopes, tokens)
	}
	return h.Tokens(t), h.CheckTokens(t)
}

// RevokeMissing returns the tokens in use, without those of the token file at key that its invalid contents no longer
// have. Contents that end in the middle of such a token are still being written, and revoke none.
func RevokeMissing(h HTTP, inUse Tokens, key string, contents []byte) Tokens {
	if text, err := savedtext.UTF8(contents); err == nil { // otherwise its ASCII is still of use
		contents = text
	}
	words, last := map[Secret]bool{}, Secret("")
	for line := range strings.Lines(string(contents)) {
		for word := range strings.FieldsSeq(line) {
			if word[0] == '#' {
				break
			}
			beforeComment, _, _ := strings.Cut(word, "#")
			last = Secret(word)
			words[last], words[Secret(beforeComment)] = true, true
		}
	}
	mayBeCut := last != "" && strings.HasSuffix(string(contents), last.Reveal())
	for _, r := range h.roles(&inUse) {
		if r.source() == key && (!mayBeCut || !isTruncated(last, *r.tokens)) {
			*r.tokens = slices.DeleteFunc(slices.Clone(*r.tokens), func(s Secret) bool { return !words[s] })
		}
	}
	return h.Tokens(inUse)
}

// CheckTokens returns an *Error if two roles share a token.
func (h HTTP) CheckTokens(t Tokens) error {
	if found := h.sharedTokens(t); len(found) > 0 {
		return &Error{Key: found[0].path, Message: found[0].message}
	}
	return nil
}

func (h HTTP) sharedTokens(t Tokens) (found []finding) {
	check := func(r, other tokenRole, consequence string) bool {
		if !slices.ContainsFunc(*r.tokens, func(s Secret) bool { return slices.Contains(*other.tokens, s) }) {
			return false
		}
		relation := "is the same as "
		if r.file != "" || other.file != "" {
			relation = "shares a token with "
		}
		found = append(found, finding{path: r.source(), message: relation + other.source() + ": " + consequence})
		return true
	}
	roles := h.roles(&t)
	admin, read, client := roles[0], roles[1], roles[2]
	check(read, admin, "readers would have admin access")
	if !check(client, admin, "every application could operate the cluster") {
		check(client, read, "readers could change entities")
	}
	return found
}

func tokenProblem(token Secret, _ []Secret) string {
	if s := token.Reveal(); len(s) < 16 || strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return tokenRule
	}
	return ""
}

// Encrypted reports whether gossip keys or their file are set.
func (g Gossip) Encrypted() bool { return len(g.Keys) > 0 || g.KeysFile != "" }

// ParseKeys returns the keys in the contents of KeysFile, given the keys in use. The error is an *Error.
func (g Gossip) ParseKeys(contents []byte, inUse []Secret) ([]Secret, error) {
	file := secretFile{key: "gossip.keys_file", path: g.KeysFile, noun: "key", limit: maxGossipKeys,
		problem: keyProblem}
	keys, err := file.parse(contents, inUse)
	if err == nil && len(keys) == 0 {
		return nil, &Error{Key: file.key, Message: tomldoc.QuoteText(file.path) + " has no key: write one a line"}
	}
	return keys, err
}

func keyProblem(key Secret, earlier []Secret) string {
	raw, err := base64.StdEncoding.DecodeString(key.Reveal())
	switch n := len(earlier) + 1; {
	case err != nil:
		return fmt.Sprintf("key %d is not base64", n)
	case len(raw) != 16 && len(raw) != 24 && len(raw) != 32:
		return fmt.Sprintf("key %d is %d bytes long (want 16, 24 or 32)", n, len(raw))
	case slices.Contains(earlier, key):
		return fmt.Sprintf("key %d is there twice", n)
	}
	return ""
}

// secretFile is a file with one secret a line. Blank lines and lines that begin with # are ignored.
type secretFile struct {
	key, path string
	noun      string
	limit     int
	problem   func(s Secret, earlier []Secret) string // empty if s is valid
	names     map[Secret]string                       // receives the names of tokens; nil if lines have none
	scopes    map[Secret]*Scope                       // likewise for their scopes
}

// parse returns the secrets of a file. Its errors quote nothing of the contents.
func (f secretFile) parse(contents []byte, inUse []Secret) ([]Secret, error) {
	fail := func(format string, args ...any) ([]Secret, error) {
		return nil, &Error{Key: f.key, Message: tomldoc.QuoteText(f.path) + fmt.Sprintf(format, args...)}
	}
	text, err := savedtext.UTF8(contents)
	if err != nil { // which may quote a byte
		return fail(" is not text: save it as UTF-8, with one %s a line", f.noun)
	}
	var list []Secret
	seen := map[Secret]bool{}
	number := 0
	for line := range strings.Lines(string(text)) {
		number++
		s := Secret(strings.TrimSpace(line))
		if s == "" || s[0] == '#' {
			continue
		}
		scope, _, err := cutScope(s.Reveal())
		if err != nil {
			return fail(", line %d: %v", number, err)
		}
		if name, token := SplitToken(s.Reveal()); name != "" && f.names != nil {
			s = Secret(token)
			if other := f.names[s]; other != "" && other != name {
				return fail(", line %d: the token already has another name: give each name its own token", number)
			}
			f.names[s] = name
		}
		switch {
		case scope != nil && f.scopes == nil:
			return fail(", line %d: only a client token can have a scope: move it to http.tokens.client_file", number)
		case f.scopes[s] != nil, scope != nil && seen[s]:
			return fail(", line %d: a token with a scope is there twice: give each scope a new token", number)
		case scope != nil:
			f.scopes[s] = scope
		}
		seen[s] = true
		// The beginning of a token is often valid, and so are the first 32 characters of a 32-byte key.
		if !strings.HasSuffix(line, "\n") && isTruncated(s, inUse) {
			return fail(", line %d: the file ends in the middle of a %s that is in use: write the whole file again",
				number, f.noun)
		}
		if problem := f.problem(s, list); problem != "" {
			if strings.ContainsRune(s.Reveal(), '#') {
				problem += "; a comment needs its own line"
			} else if f.names != nil && strings.ContainsAny(s.Reveal(), " \t") {
				problem += "; to name it, write TOKEN as NAME, with up to 64 letters, digits and . _ @ -"
			}
			return fail(", line %d: %s", number, problem)
		}
		if list = append(list, s); len(list) > f.limit {
			return fail(" has more than %d %ss: remove the old ones", f.limit, f.noun)
		}
	}
	return list, nil
}

func isTruncated(s Secret, inUse []Secret) bool {
	return !slices.Contains(inUse, s) &&
		slices.ContainsFunc(inUse, func(whole Secret) bool { return strings.HasPrefix(whole.Reveal(), s.Reveal()) })
}

// secretPaths adds the files of tokens and gossip keys to paths.
func (c *Config) secretPaths(paths map[string]*string) {
	paths["gossip.keys_file"] = &c.Gossip.KeysFile
	paths["http.tokens.admin_file"] = &c.HTTP.AdminTokenFile
	paths["http.tokens.read_file"] = &c.HTTP.ReadTokenFile
	paths["http.tokens.client_file"] = &c.HTTP.ClientTokenFile
}

// IsInlineSecret reports whether the change is to a token or to the gossip keys in node.toml itself.
func (c Change) IsInlineSecret() bool {
	return c.Key == "gossip.keys" ||
		slices.ContainsFunc(HTTP{}.roles(&Tokens{}), func(r tokenRole) bool { return r.key == c.Key })
}

// secrets checks the inline gossip keys and tokens.
func (k *checks) secrets() {
	g, h := k.c.Gossip, k.c.HTTP
	for i, key := range g.Keys {
		if problem := keyProblem(key, g.Keys[:i]); problem != "" {
			k.add(tomldoc.Index("gossip.keys", i), "%s", problem)
		}
	}
	if len(g.Keys) > maxGossipKeys {
		k.add("gossip.keys", "has more than %d keys: remove the old ones", maxGossipKeys)
	}
	if len(g.Keys) > 0 && g.KeysFile != "" {
		k.add("gossip.keys_file", "gossip.keys is set too: remove one of them")
	}
	for _, r := range h.roles(&Tokens{}) {
		switch {
		case r.inline == "":
		case r.file != "":
			k.add(r.source(), "%s is set too: remove one of them", r.key)
		case tokenProblem(r.inline, nil) != "":
			k.add(r.key, "%s, or nothing", tokenRule)
		}
	}
	k.findings = append(k.findings, h.sharedTokens(h.Tokens(Tokens{}))...)
}
