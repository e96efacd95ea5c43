package swap

import (
	"bytes"
	"fmt"
	"os"
	"strings"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/strategies"
)

const builtinPrefix = "builtin:"

func cutBuiltin(source string) (name string, ok bool) {
	return strings.CutPrefix(source, builtinPrefix)
}

// SourceOf names where a module is from, for people. A built-in module that was asked for by its digest has a better
// name than that.
func SourceOf(source string, d digest.Digest) string {
	if !strings.HasPrefix(source, digest.Prefix) {
		return source
	}
	if name, ok := strategies.NameOf(d); ok {
		return builtinPrefix + name
	}
	return source
}

// isUpgraded reports whether this node has last recorded another release's built-in strategies, or none. Only then
// does it propose its own in the place of an earlier one's: after that the cluster may have gone back on purpose.
func (s *Service) isUpgraded() bool {
	before, err := os.ReadFile(s.cfg.ReleaseFile)
	return err != nil || !bytes.Equal(before, builtinDigests())
}

// recordRelease ends isUpgraded. It follows the proposals, so that a restart in between repeats them.
func (s *Service) recordRelease() {
	if err := datadir.WriteFile(s.cfg.ReleaseFile, builtinDigests()); err != nil {
		s.log.Warn("cannot record this release in data_dir; its built-in strategies will be proposed again "+
			"after a restart", "error", err)
	}
}

// builtinDigests begins with the cluster version, so that each activation upgrades what an earlier one has left.
func builtinDigests() []byte {
	text := fmt.Appendf(nil, "version %d\n", protocol.Version)
	for _, name := range strategies.Names() {
		_, digits, _ := strategies.Builtin(name)
		text = append(text, name+" "+digest.Prefix+digits+"\n"...)
	}
	return text
}
