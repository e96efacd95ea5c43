package entity

import (
	"log/slog"
	"reflect"
	"time"

	"github.com/droverhq/drover/sharding"
)

// The parts of a runtime copy their settings in New. These methods change a setting afterwards.

func (r *Runtime) setLogger(l *slog.Logger) { r.cfg.Logger, r.logs.Logger, r.hosts.Logger = l, l, l }
func (r *Runtime) setWall(now func() time.Time) {
	r.cfg.Wall, r.logs.Wall, r.hosts.Wall = now, now, now
}

func (r *Runtime) setSystem(s sharding.System) { r.cfg.System, r.hosts.System = s, s }
func (r *Runtime) setKind(k sharding.Kind)     { r.cfg.Kind, r.hosts.NewKeeper = k, k.NewKeeper }
func (r *Runtime) setRemember(on bool)         { r.cfg.Habits.Remember, r.hosts.Remember = on, on }

// field reads a private field of another package's struct, to check that its memory is bounded.
func field(pointer any, name string) reflect.Value {
	return reflect.ValueOf(pointer).Elem().FieldByName(name)
}
