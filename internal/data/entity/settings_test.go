package entity

import (
	"log/slog"
	"time"
)

// The parts of a runtime copy their settings in New. These methods change a setting afterwards.

func (r *Runtime) setLogger(l *slog.Logger)     { r.cfg.Logger, r.logs.Logger = l, l }
func (r *Runtime) setWall(now func() time.Time) { r.cfg.Wall, r.logs.Wall = now, now }
