package command

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/droverhq/drover/internal/api/endpoint"
	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/base/savedtext"
	"github.com/droverhq/drover/internal/config"
)

// findToken returns the flag's token, or DROVER_TOKEN, or the first token in the file that DROVER_TOKEN_FILE names.
// That file has the format of http.tokens.admin_file, so commands in a container follow a rotation.
func findToken(flag string) (string, error) {
	token, path := cmp.Or(flag, os.Getenv("DROVER_TOKEN")), os.Getenv("DROVER_TOKEN_FILE")
	if token != "" || path == "" {
		return token, nil
	}
	contents, err := reload.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("DROVER_TOKEN_FILE: %w", err)
	}
	text, err := savedtext.UTF8(contents)
	if err != nil { // which may quote a byte of the secret
		return "", fmt.Errorf("DROVER_TOKEN_FILE: %q is not text: save it as UTF-8", path)
	}
	for line := range strings.Lines(string(text)) {
		if _, token := config.SplitToken(strings.TrimSpace(line)); token != "" && token[0] != '#' {
			return token, nil
		}
	}
	return "", fmt.Errorf("DROVER_TOKEN_FILE: %q has no token", path)
}

func checkToken(token string) error {
	if endpoint.IsToken(token) {
		return nil
	}
	return UsageError(errors.New("the token has a space or a character that is not printable ASCII"),
		"give only the token, without its name, in --token, DROVER_TOKEN or DROVER_TOKEN_FILE")
}
