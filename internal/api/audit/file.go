package audit

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"github.com/droverhq/drover/internal/base/logging"
)

// file is opened for each group, so that it can be rotated without a signal.
type file struct {
	path    string
	syncDir func(string) error
	torn    bool // the last write has failed, and may have left part of a line
}

func (f *file) append(lines []slog.Record) (err error) {
	out, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	if err := f.syncNameIfNew(out); err != nil {
		return err
	}
	if f.endsMidLine(out) {
		if _, err := out.WriteString("\n"); err != nil {
			return err
		}
	}
	err = writeAndSync(logging.FileHandler{Handler: slog.NewJSONHandler(out, nil), File: out}, lines)
	f.torn = err != nil
	return err
}

// syncNameIfNew syncs the directory of an empty file, which a power failure could otherwise remove with its records.
func (f *file) syncNameIfNew(out *os.File) error {
	info, err := out.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() > 0 {
		return err
	}
	path, err := filepath.EvalSymlinks(f.path)
	if err != nil { // it has just been rotated
		path = f.path
	}
	err = f.syncDir(filepath.Dir(path))
	// The node may have access only to the file, and some network file systems cannot sync a directory.
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// endsMidLine reads the last byte, since an earlier process may have written it. If it cannot, it goes by f.torn.
func (f *file) endsMidLine(out *os.File) bool {
	info, err := out.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return f.torn
	}
	in, err := os.Open(f.path)
	if err != nil {
		return f.torn
	}
	defer in.Close()
	var last [1]byte
	n, _ := in.ReadAt(last[:], max(info.Size()-1, 0)) // 0 if the file is empty
	return n == 1 && last[0] != '\n'
}
