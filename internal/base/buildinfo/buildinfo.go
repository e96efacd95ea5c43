// Package buildinfo says which Drover this binary is.
//
// It owns the software version that nodes tell each other and that strategies see ("version" of a node); it imports
// the standard library alone.
package buildinfo

import (
	"cmp"
	"regexp"
	"runtime"
	"runtime/debug"
)

// Release is the version of this source tree. scripts/dist.sh reads this line, and TestVersionsAgree compares the
// manifests and the changelog with it.
const Release = "v0.11.0"

const module = "github.com/droverhq/drover"

// version replaces Release if it is set at link time: -ldflags "-X …/internal/base/buildinfo.version=v0.11.0-rc.1".
var version string

// revision is set likewise where the toolchain is told to record no commit: what it records depends on the kind of
// checkout, and a release has to have the same bytes anywhere.
var revision string

// Info describes a build.
type Info struct {
	Version  string `json:"version"`
	Revision string `json:"revision"` // the commit; empty if it is not known
	Modified bool   `json:"modified"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// Get returns what is known about this binary.
func Get() Info {
	build, ok := debug.ReadBuildInfo()
	if !ok {
		build = &debug.BuildInfo{}
	}
	return describe(build)
}

// pseudoVersion matches the end of a module version that names a commit, as after "go install …@main".
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

// describe keeps the commit out of Drover's version. Built-in strategies do not rebalance while the versions of nodes
// differ, so a release must have the same one however it was built. For the same reason, a program that embeds a node
// reports its own version if it has one.
func describe(build *debug.BuildInfo) Info {
	var program string
	if build.Main.Path != module && build.Main.Version != "(devel)" {
		program = build.Main.Version
	}
	info := Info{
		Version:  cmp.Or(version, program, Release),
		Revision: revision,
		Go:       runtime.Version(),
		Platform: runtime.GOOS + "/" + runtime.GOARCH,
	}
	if m := pseudoVersion.FindStringSubmatch(build.Main.Version); m != nil {
		info.Revision = m[1]
	}
	for _, s := range build.Settings {
		switch s.Key {
		case "vcs.revision":
			info.Revision = s.Value
		case "vcs.modified":
			info.Modified = s.Value == "true"
		}
	}
	return info
}

// Version returns the software version, which is never empty.
func Version() string { return Get().Version }
