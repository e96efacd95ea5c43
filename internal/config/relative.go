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
	dir, _ := filepath.Split(o.File)
	dir, err := absolute(dir)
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
		resolved := join(dir, written)
		*paths[key] = resolved

		// Up to v0.9.0, the path was relative to the working directory. What is there may be in use.
		used := written
		if key == "data_dir" {
			used = join(".", written+"/node.json")
		}
		if o.Files && exists(used) && !isSameFile(written, resolved) {
			old, _ := absolute(written) // it can fail only without a working directory, where nothing exists
			l.fail(key, fmt.Sprintf("%s is relative to this file, but also exists in the working directory, where "+
				"earlier releases looked: write %s to keep using that, or else %s", tomldoc.QuoteText(written),
				tomldoc.QuoteText(old), tomldoc.QuoteText(resolved)))
		}
	}
}

// absolute is filepath.Abs with the rules of join.
func absolute(path string) (string, error) {
	if filepath.IsAbs(path) {
		volume := filepath.VolumeName(path)
		return join(volume+string(filepath.Separator), path[len(volume):]), nil
	}
	dir, err := os.Getwd()
	return join(dir, path), err
}

// join is filepath.Join, but ".." after a symbolic link leads to the parent of its target, as in the kernel. Other
// links stay in the path, because their targets may change.
func join(dir, path string) string {
	for name := range strings.SplitSeq(filepath.ToSlash(path), "/") {
		if name == ".." && isLink(dir) {
			if target, err := filepath.EvalSymlinks(dir); err == nil {
				dir = target
			}
		}
		dir = filepath.Join(dir, name)
	}
	return dir
}

func isLink(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode()&os.ModeSymlink != 0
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
