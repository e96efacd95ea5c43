package pki

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/droverhq/drover/internal/base/reload"
)

// CopyNode copies the files that one node needs between two directories: the CA certificate, the node's certificate and
// key, and its HTTPS certificate and key if they exist. It returns the names of the files that have changed. Each is
// replaced atomically, and none is replaced unless all can be read.
func CopyNode(from, to, node string) (changed []string, err error) {
	if err := checkFileName(node); err != nil {
		return nil, err
	}
	const required = 3
	names := []string{AuthorityCert, node + ".pem", node + "-key.pem", node + "-http.pem", node + "-http-key.pem"}
	contents := map[string][]byte{}
	for i, name := range names {
		content, err := reload.ReadFile(filepath.Join(from, name))
		if err == nil {
			contents[name] = content
		} else if i < required || !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	if err := os.MkdirAll(to, 0o700); err != nil {
		return nil, err
	}
	for _, name := range names {
		content, ok := contents[name]
		path := filepath.Join(to, name)
		if old, err := reload.ReadFile(path); !ok || err == nil && bytes.Equal(old, content) {
			continue
		}
		if err := replaceFile(path, content); err != nil {
			return changed, err
		}
		changed = append(changed, name)
	}
	return changed, nil
}

// replaceFile renames a new file, which only its owner can read, over path.
func replaceFile(path string, content []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".copy-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(content)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}
