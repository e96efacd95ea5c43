//go:build linux

package packaging

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/buildinfo"
)

// One commit gives the same bytes in another place and time zone, from older files, and for users whose new files
// nobody else may read. It is the last commit that is looked at: a clone has no other.
func TestSameBytes(t *testing.T) {
	if testing.Short() {
		t.Skip("builds releases")
	}
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		require.Empty(t, os.Getenv(needEnv), "there is no dpkg-deb here: install dpkg")
		t.Skip("there is no dpkg-deb here: install dpkg")
	}
	old := "git ls-files | xargs touch --date=2001-01-01" // a checkout from before the commit
	var sums []string
	for _, how := range []string{"umask 022; export TZ=UTC", "umask 077; export TZ=Asia/Tokyo; " + old} {
		clone := filepath.Join(t.TempDir(), "drover")
		require.NoError(t, exec.Command("git", "clone", "--quiet", "..", clone).Run())
		build := exec.Command("sh", "-ec", how+"; scripts/dist.sh")
		build.Dir = clone
		build.Env = append(os.Environ(), "TARGETS=linux/"+runtime.GOARCH, "OUT=")
		out, err := build.CombinedOutput()
		require.NoError(t, err, "%s", out)
		text, err := os.ReadFile(filepath.Join(clone, "dist", "SHA256SUMS"))
		require.NoError(t, err)
		require.Contains(t, string(text), " drover_"+buildinfo.Release+"_linux_", "the archive")
		require.Contains(t, string(text), " drover_"+buildinfo.Release[1:]+"_", "the Debian package")
		sums = append(sums, string(text))
	}
	require.Equal(t, sums[0], sums[1])
}
