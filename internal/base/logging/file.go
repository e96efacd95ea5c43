package logging

import (
	"log/slog"
	"os"
)

// FileHandler is a handler together with the file that it writes to.
type FileHandler struct {
	slog.Handler
	File *os.File
}

// Sync makes the lines durable. It does nothing for a pipe, a socket or a terminal.
func (h FileHandler) Sync() error {
	info, err := h.File.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return err
	}
	return h.File.Sync()
}
