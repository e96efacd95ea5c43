package cli

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"slices"

	"github.com/droverhq/drover/internal/base/reload"
	"github.com/droverhq/drover/internal/config"
)

// checkExposure warns of secrets that more people can read than should. Other checks report unreadable files.
func checkExposure(c *config.Config) (warnings []string) {
	if bundle, err := reload.ReadFile(c.TLS.CA); err == nil && c.TLS.CA != c.TLS.Key &&
		bytes.Contains(bundle, []byte("PRIVATE KEY-----")) {
		warnings = append(warnings, "tls.ca contains a private key: remove it, and keep the CA's key off the nodes")
	}
	if runtime.GOOS == "windows" { // its modes do not reflect access rights
		return warnings
	}
	paths := append(c.HTTP.TokenFiles(), c.TLS.Key, c.HTTP.TLSKey, c.Gossip.KeysFile)
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Mode()&0o004 != 0 {
			warnings = append(warnings, fmt.Sprintf("the secret in %q is world-readable: run chmod o-r on it", path))
		}
	}
	return warnings
}
