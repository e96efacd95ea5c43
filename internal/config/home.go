package config

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// ExpandHome replaces a leading ~ or ~USER with that home directory, as a shell does. It leaves an unknown USER as it
// is.
//
// A path that exists as it is written is not expanded: earlier releases created a directory named "~", and a node must
// still find its data there.
func ExpandHome(path string) (string, error) {
	name, rest, ok := cutHome(path)
	if !ok || exists(path) {
		return path, nil
	}
	if name == "" {
		if home, err := os.UserHomeDir(); err == nil {
			return filepath.Clean(home) + rest, nil
		}
		u, err := user.Current()
		if err != nil || u.HomeDir == "" {
			return path, fmt.Errorf("%s begins with ~, but there is no home: set HOME, or write the full path",
				tomldoc.QuoteText(path))
		}
		return u.HomeDir + rest, nil
	}
	if u, err := user.Lookup(name); err == nil && u.HomeDir != "" {
		return u.HomeDir + rest, nil
	}
	return path, nil
}

// cutHome splits ~NAME/REST before the separator.
func cutHome(path string) (name, rest string, ok bool) {
	name, ok = strings.CutPrefix(path, "~")
	if at := strings.IndexAny(name, "/"+string(filepath.Separator)); at >= 0 {
		name, rest = name[:at], name[at:]
	}
	return name, rest, ok
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// paths returns the values that name a file or directory, by their keys.
func (c *Config) paths() map[string]*string {
	paths := map[string]*string{"data_dir": &c.DataDir, "tls.ca": &c.TLS.CA, "tls.cert": &c.TLS.Cert,
		"tls.key": &c.TLS.Key}
	c.secretPaths(paths)
	paths["backup.to"] = &c.Backup.To
	paths["log.audit_file"] = &c.Log.AuditFile
	paths["http.tls.cert"], paths["http.tls.key"] = &c.HTTP.TLSCert, &c.HTTP.TLSKey
	for i, t := range c.Types {
		if _, ok := t.StrategyPath(); ok {
			paths[tomldoc.Index("type", i)+".strategy"] = &c.Types[i].Strategy
		}
		paths[tomldoc.Index("type", i)+".backup.to"] = &c.Types[i].Backup.To
		c.servicePaths(i, paths)
	}
	return paths
}

// expandHomes expands every path, whichever layer has set it.
func (l *loader) expandHomes() {
	paths := l.config.paths()
	for _, key := range sortedKeys(paths) {
		path := paths[key]
		if name, _, ok := cutHome(*path); ok && name == "" && exists(*path) {
			l.config.warnings = append(l.config.warnings, fmt.Sprintf(`%s = %s uses the directory named "~" in the `+
				"working directory, because the path exists there: stop the node and move it to the home directory, "+
				"or write %s", l.pretty(key), tomldoc.QuoteText(*path), tomldoc.QuoteText("./"+*path)))
		}
		var err error
		if *path, err = ExpandHome(*path); err != nil {
			l.fail(key, err.Error())
		}
	}
}
