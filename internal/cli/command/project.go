package command

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
)

var projectName = regexp.MustCompile(`^[a-z][a-z0-9]*(-[a-z0-9]+)*$`)

// IsProjectName reports whether a name needs no quoting in file names, Makefiles and the sources of every language.
func IsProjectName(name string) bool { return len(name) <= 64 && projectName.MatchString(name) }

// WriteProject writes all files or none to a directory that must not exist yet. Their paths have slashes.
func WriteProject(dir string, files map[string]string) error {
	err := os.Mkdir(dir, 0o755)
	switch {
	case errors.Is(err, fs.ErrExist):
		return WithHint(err, "nothing was changed: choose another name, or remove it")
	case err != nil:
		return WithHint(err, "check that the parent directory exists and is writable")
	}
	for name, data := range files { // unordered: each is a file of its own
		path := filepath.Join(dir, filepath.FromSlash(name))
		mode := fs.FileMode(0o644)
		if filepath.Ext(name) == ".sh" {
			mode = 0o755
		}
		if err = os.MkdirAll(filepath.Dir(path), 0o755); err == nil {
			err = os.WriteFile(path, []byte(data), mode)
		}
		if err != nil {
			return errors.Join(err, os.RemoveAll(dir))
		}
	}
	return nil
}
