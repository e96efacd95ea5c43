package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// followFile resolves the relative paths of the file, and the default data_dir, against the file's directory. Paths
// from the other layers stay relative to the working directory.
func (l *loader) followFile(o Options) {
	dir, err := filepath.Abs(filepath.Dir(o.File))
	if err != nil || o.File == "" || o.Data != nil || isStream(o.File, dir) || isSameFile(dir, ".") {
		return
	}
	paths := l.config.paths()
	for _, key := range sortedKeys(paths) {
		written := *paths[key]
		if l.set[key] != "" || written == "" || filepath.IsAbs(written) || written[0] == '~' ||
			strings.Contains(written, "://") {
			continue
		}
		resolved := filepath.Join(dir, written)
		*paths[key] = resolved

		// Up to v0.9.0, the path was relative to the working directory. What is there may be in use.
		used := written
		if key == "data_dir" {
			used = filepath.Join(written, "node.json")
		}
		if o.Files && exists(used) && !isSameFile(written, resolved) {
			old, _ := filepath.Abs(written) // it can fail only without a working directory, where nothing exists
			l.fail(key, fmt.Sprintf("%s is relative to this file, but also exists in the working directory, where "+
				"earlier releases looked: write %s to keep using that, or else %s", tomldoc.QuoteText(written),
				tomldoc.QuoteText(old), tomldoc.QuoteText(resolved)))
		}
	}
}

// isStream reports whether a file in dir is a pipe or a descriptor, such as /dev/stdin.
func isStream(file, dir string) bool {
	info, err := os.Stat(file)
	isDescriptor := dir == "/dev" || dir == "/dev/fd" || strings.HasPrefix(dir, "/proc/")
	return err != nil || !info.Mode().IsRegular() || isDescriptor
}

func isSameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}
