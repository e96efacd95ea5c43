// Package secretfile parses the file of secrets that a node shares with a service. Go services are built with it, so
// it must not import the rest of the node. sdk/conformance/secrets.json has the cases that all libraries agree on.
package secretfile

import (
	"bytes"
	"errors"

	"github.com/droverhq/drover/internal/base/savedtext"
)

var errNotText = errors.New("the file is not plain text: save it as UTF-8, with one secret a line")

// Parse returns the lines that are neither blank nor comments. Its error quotes nothing of the contents.
func Parse(contents []byte) (secrets [][]byte, err error) {
	text, err := savedtext.UTF8(contents)
	if err != nil || bytes.ContainsFunc(text, isStray) {
		return nil, errNotText
	}
	for line := range bytes.Lines(text) {
		switch line = bytes.TrimSpace(line); {
		case bytes.ContainsRune(line, '\r'):
			return nil, errNotText
		case len(line) > 0 && line[0] != '#':
			secrets = append(secrets, line)
		}
	}
	return secrets, nil
}

// isStray reports whether a character is a sign of mixed encodings. Such a file could yield a guessable secret: HMAC
// pads its key with zeros, so a line of NUL bytes is the empty key.
func isStray(r rune) bool { return r < '\t' || r > '\r' && r < ' ' || r == '\u0085' || r == '\uFEFF' }
