package cli

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/config"
)

// checkExposure warns of secrets that more people can read than should. Other checks report unreadable files.
func checkExposure(c *config.Config) (warnings []string) {
	if c.TLS.CA != c.TLS.Key && hasPrivateKey(c.TLS.CA) {
		warnings = append(warnings, "tls.ca contains a private key: remove it, and keep the CA's key off the nodes")
	}
	certificates := []string{c.TLS.CA, c.TLS.Cert, c.HTTP.TLSCert}
	for _, t := range c.Types {
		certificates = append(certificates, t.Service.CA)
	}
	paths := config.SecretFiles(c)
	if c.Postgres.URL != "" {
		paths = append(paths, os.Getenv("PGPASSFILE"), os.Getenv("PGSSLKEY"))
	}
	for _, path := range certificates {
		if isWorldReadable(path) && hasPrivateKey(path) {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		if isWorldReadable(path) {
			warnings = append(warnings, fmt.Sprintf("the secret in %q is world-readable: run chmod o-r on it", path))
		}
	}
	return warnings
}

// checkInlineSecrets is checkExposure for the configuration file itself.
func checkInlineSecrets(file string) []string {
	file, err := config.ExpandHome(file)
	if err != nil || !isWorldReadable(file) {
		return nil
	}
	keys := config.InlineSecrets(file)
	if len(keys) == 0 {
		return nil
	}
	const warning = "%q is world-readable, and has a secret in %s: run chmod o-r on it"
	return []string{fmt.Sprintf(warning, file, strings.Join(keys, ", "))}
}

func hasPrivateKey(path string) bool {
	contents, err := reload.ReadFile(path)
	return err == nil && bytes.Contains(contents, []byte("PRIVATE KEY-----"))
}

// isWorldReadable is false on Windows, whose modes do not reflect access rights.
func isWorldReadable(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o004 != 0 && runtime.GOOS != "windows"
}
