package durable

import (
	"fmt"
	"math"
	"time"

	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// alarm is a command that the entity runs at a time. Its row is deleted in the same record as the command's changes,
// so it runs again exactly if those are lost. An alarm that fails blocks nothing else.
type alarm struct {
	When    int64  `cbor:"0,keyasint"` // ns since 1970
	Payload []byte `cbor:"1,keyasint"`
	Number  uint64 `cbor:"2,keyasint"`
	Salt    uint64 `cbor:"3,keyasint,omitempty"` // see keyOfWork
	Retry   *retry `cbor:"4,keyasint,omitempty"`
	next    int64  // time of the next attempt, if one has failed
}

// nanos converts a time to ns since 1970. Earlier times become 0, and those after the year 2262 the maximum.
func nanos(t time.Time) int64 {
	return int64(max(t.Sub(time.Unix(0, 0)), 0))
}

// unwrapped corrects the time of an alarm for the year 9999, which older releases stored with an overflow.
func unwrapped(when int64) int64 {
	start := time.Date(9998, time.December, 31, 0, 0, 0, 0, time.UTC).UnixNano()
	if when >= start && when <= start+int64(368*24*time.Hour) {
		return math.MaxInt64
	}
	return when
}

func alarmKey(name string) []byte { return append([]byte{rowAlarm}, name...) }

func (e *entity) putAlarm(name string, a *alarm) {
	if e.alarms == nil {
		e.ownExtras().alarms = map[string]*alarm{}
	}
	if old := e.alarms[name]; old != nil {
		e.alarmBytes -= len(old.Payload)
	}
	e.alarms[name] = a
	e.alarmBytes += len(a.Payload)
}

// setAlarm replaces the alarm of a command, or cancels it if a is nil.
func (e *entity) setAlarm(name string, a *alarm, out *output) {
	if a != nil {
		a.Number, a.Salt = e.meta.number(), e.salt(out)
		e.putAlarm(name, a)
		out.write(rowOf(alarmKey(name), a))
	} else if e.alarms[name] != nil {
		e.alarmBytes -= len(e.alarms[name].Payload)
		delete(e.alarms, name)
		out.write(gone(alarmKey(name)))
	}
}

// dueAlarm returns the earliest alarm that can run now, or nil.
func (e *entity) dueAlarm(now int64) (name string, first *alarm) {
	if len(e.alarms) == 0 || e.host.Held() {
		return "", nil
	}
	for n, a := range e.alarms { // unordered: finds the minimum
		if a.When > max(now, e.meta.Now) || !reached(a.next, now) {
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

// ring runs the command of an alarm.
func (e *entity) ring(in *sharding.Incoming, name string, a *alarm, out *output) {
	key := keyOfWork(e.self, a.Salt, a.Number)
	r := e.run(in, call{payload: a.Payload, key: key, cause: byAlarm, queued: true}, out)
	postponed := e.client().postpone(r)
	if postponed {
		return
	}
	f := sharding.Failure{What: "an alarm", Name: name, Err: r.err}
	if !r.settles() {
		a.Retry = e.failed(a.Retry, f, out)
		a.next = a.Retry.resume(e.host.Generation())
		out.write(rowOf(alarmKey(name), a))
		return
	}
	if !r.committed {
		refused(a.Retry, f, out)
	}
	if e.alarms[name] == a { // the command has not set it again
		e.setAlarm(name, nil, out)
	}
}

// checkAlarms bounds the alarms of an entity.
func (e *entity) checkAlarms(w *work) error {
	count, size := len(e.alarms), e.alarmBytes
	if w.deleted {
		count, size = 0, 0
	}
	for name, a := range w.alarms { // unordered: only counts
		if old := e.alarms[name]; old != nil && !w.deleted {
			count, size = count-1, size-len(old.Payload)
		}
		if a != nil {
			count, size = count+1, size+len(a.Payload)
		}
	}
	if count <= contract.MaxAlarms && size <= contract.MaxAlarmBytes {
		return nil
	}
	text := fmt.Sprintf("%s/%s would have %d alarms with %d bytes, and an entity has at most %d with %d: keep the "+
		"times in the state, and set one alarm for the earliest", w.entity.Type(), w.entity.ID(), count, size,
		contract.MaxAlarms, contract.MaxAlarmBytes)
	return &refusalError{Code: "too-large", Text: text}
}
