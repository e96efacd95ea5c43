package machine

import (
	"math"
	"time"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

// fixOverflow corrects the time of an alarm for the year 9999, which older releases stored with an overflow.
func fixOverflow(when int64) int64 {
	start := time.Date(9998, time.December, 31, 0, 0, 0, 0, time.UTC).UnixNano()
	if when >= start && when <= start+int64(368*24*time.Hour) {
		return math.MaxInt64
	}
	return when
}

func alarmKey(name string) []byte { return append([]byte{rows.KeyAlarm}, name...) }

func (e *entity) putAlarm(name string, a *program.Alarm) {
	if e.alarms == nil {
		e.ensureExtras().alarms = map[string]*program.Alarm{}
	}
	if old := e.alarms[name]; old != nil {
		e.alarmBytes -= len(old.Payload)
	}
	e.alarms[name] = a
	e.alarmBytes += len(a.Payload)
}

// setAlarm replaces the alarm of a command, or cancels it if a is nil.
func (e *entity) setAlarm(name string, a *program.Alarm, out *rows.Output) {
	if a != nil {
		a.Number, a.Salt = e.meta.NextWork(), e.salt(out)
		e.putAlarm(name, a)
		out.Write(rows.Put(alarmKey(name), a))
	} else if e.alarms[name] != nil {
		e.alarmBytes -= len(e.alarms[name].Payload)
		delete(e.alarms, name)
		out.Write(rows.Delete(alarmKey(name)))
	}
}

// dueAlarm returns the earliest alarm that can run now, or nil.
func (e *entity) dueAlarm(now int64) (name string, first *program.Alarm) {
	if len(e.alarms) == 0 || e.host.Held() {
		return "", nil
	}
	for n, a := range e.alarms { // unordered: finds the minimum
		if a.When > max(now, e.meta.Now) || !delivery.IsDue(a.NextAttempt, now) {
			continue
		}
		if first == nil || a.When < first.When || a.When == first.When && a.Number < first.Number {
			name, first = n, a
		}
	}
	return name, first
}

// AlarmDue implements keeper.Keeper.
func (e *entity) AlarmDue(now time.Time) bool {
	_, a := e.dueAlarm(now.UnixNano())
	return a != nil && a.When <= now.UnixNano() && e.damage == nil && e.client().pausedUntil() == 0
}

// runAlarm runs the command of an alarm.
func (e *entity) runAlarm(in *sharding.Incoming, name string, a *program.Alarm, out *rows.Output) {
	key := delivery.WorkKey(a.Key, e.self, a.Salt, a.Number)
	r := e.run(in, call{payload: a.Payload, key: key, cause: program.ByAlarm, queued: true}, out)
	postponed := e.client().postpone(r)
	if postponed {
		return
	}
	f := sharding.Failure{What: "an alarm", Name: name, Err: r.err}
	if !r.isFinal() {
		a.Retry = e.countFailure(a.Retry, f, out)
		a.NextAttempt = a.Retry.NextAttempt(e.host.Generation())
		out.Write(rows.Put(alarmKey(name), a))
		return
	}
	if !r.committed {
		reportRefusal(a.Retry, f, out)
	}
	if e.alarms[name] == a { // the command has not set it again
		e.setAlarm(name, nil, out)
	}
}

// checkAlarms bounds the alarms of an entity.
func (e *entity) checkAlarms(w *program.Work) error {
	count, size := len(e.alarms), e.alarmBytes
	if w.Deleted {
		count, size = 0, 0
	}
	for name, a := range w.Alarms { // unordered: only counts
		if old := e.alarms[name]; old != nil && !w.Deleted {
			count, size = count-1, size-len(old.Payload)
		}
		if a != nil {
			count, size = count+1, size+len(a.Payload)
		}
	}
	if count <= contract.MaxAlarms && size <= contract.MaxAlarmBytes {
		return nil
	}
	return wire.TooLarge("%s/%s would have %d alarms with %d bytes, and an entity has at most %d with %d: keep the "+
		"times in the state, and set one alarm for the earliest", w.Entity.Type(), w.Entity.ID(), count, size,
		contract.MaxAlarms, contract.MaxAlarmBytes)
}
