package trace

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// hourAs returns an hour across midnight, with a row for each minute and each of two entities. A cell is a layout of
// package time, or one of the names below.
func hourAs(header string, cells ...string) string {
	text := "entity," + header + "\n"
	for i := range 120 {
		at := time.Date(2026, 3, 2, 23, 30+i/2, 0, 0, time.UTC)
		sinceMidnight := at.Unix() % day
		named := map[string]any{"took": 3 + i*7%240, "epoch": at.Unix(), "elapsed": i / 2 * 60, "ten": 10,
			"seconds": sinceMidnight, "fraction": float64(sinceMidnight) / day,
			"cell": "1899-12-30 " + at.Format(time.TimeOnly), "today": "2026-08-09 " + at.Format(time.TimeOnly),
			"US cell": "12/30/1899 " + at.Format("3:04:05 PM"), "midnight": at.Format(time.DateOnly) + " 00:00:00"}
		text += fmt.Sprint("u", i%2)
		for _, cell := range cells {
			value, ok := named[cell]
			if !ok {
				value = at.Format(cell)
			}
			text += fmt.Sprint(",", value)
		}
		text += "\n"
	}
	return text
}

func naming(pairs string) Options {
	o := Options{Shards: 4, Rounds: 2, Columns: map[string]string{}}
	for pair := range strings.FieldsSeq(pairs) {
		role, name, _ := strings.Cut(pair, "=")
		o.Columns[role] = name
	}
	return o
}

func TestTheTimeIsFoundAmongSeveralColumns(t *testing.T) {
	const date, clock, both = time.DateOnly, time.TimeOnly, time.DateTime
	for _, c := range []struct{ text, named, date, time string }{
		{hourAs("ts,time_ms", both, "took"), "", "", "ts"},
		{hourAs("time,epoch", "took", "epoch"), "", "", "epoch"},
		{hourAs("datetime,time", both, "took"), "", "", "datetime"},
		{hourAs("datetime,time", both, clock), "", "", "datetime"},
		{hourAs("date,time", both, "took"), "", "", "date"},
		{hourAs("date,time", date, both), "", "", "time"},
		{hourAs("day,time", "Mon", "epoch"), "", "", "time"},
		{hourAs("date,time", date, "150405"), "", "date", "time"},
		{hourAs("date,time", date, "cell"), "", "date", "time"},
		{hourAs("date,time", "midnight", "US cell"), "", "date", "time"},
		{hourAs("timestamp,time", date, clock), "", "timestamp", "time"},
		{hourAs("date,time_ms,ts", date, "took", clock), "", "date", "ts"},
		{hourAs("date,time", date, "today"), "date=date", "date", "time"},
		{hourAs("date,time_s", date, "seconds"), "date=date", "date", "time_s"},
		{hourAs("date,time_days", date, "fraction"), "date=date", "date", "time_days"},
		{hourAs("date,time", date, "elapsed"), "date=", "", "time"},
		{hourAs("ts,time_ms", "elapsed", "took"), "time=ts", "", "ts"},
		{hourAs("date,Uhrzeit", date, clock), "time=Uhrzeit", "date", "Uhrzeit"},
	} {
		header, _, _ := strings.Cut(c.text, "\nu1")
		trace, err := Read(strings.NewReader(c.text), naming(c.named))
		if assert.NoError(t, err, header) {
			assert.Equal(t, []any{int64(3600), c.date, c.time},
				[]any{trace.Seconds, trace.Columns["date"], trace.Columns["time"]}, header)
		}
	}
}

func TestADoubtfulTimeIsRefused(t *testing.T) {
	const date, clock, both = time.DateOnly, time.TimeOnly, time.DateTime
	for _, text := range []string{
		hourAs("ts,time_ms", "elapsed", "took"),
		hourAs("created_at,time_ms", both, "took"),
		hourAs("date,time", date, "fraction"),
		hourAs("date,time", date, "1504"),
		hourAs("date,time", date, "today"),
		hourAs("date,time_s", date, "seconds"),
		hourAs("date,time_ms", date, "took"),
		hourAs("date,Uhrzeit", date, clock),
		hourAs("date,Uhrzeit", date, "15:04:05Z07:00"),
		hourAs("date,second_of_day", date, "seconds"),
		hourAs("date,hour_utc", date, "15"),
		hourAs("date,tod", date, "150405"),
		hourAs("date,hour,minute", date, "15", "4"),
		hourAs("time", "06/01/02 15:04"),
		hourAs("time", "06.01.02 15:04"),
		hourAs("time", "06-Jan-02 15:04"),
		hourAs("date,time", "06-01-02", clock),
		"Datum,time,entity\n2026-03-02,09:00,a\n2026-03-03,09:00,a\n",
	} {
		header, _, _ := strings.Cut(text, "\nu1")
		_, err := Read(strings.NewReader(text), naming(""))
		assert.ErrorAs(t, err, new(*Error), header)
	}
}

// The first rows do not show that a column has more than dates.
func TestATraceMayBeginAtMidnight(t *testing.T) {
	text := "ts,time_ms,entity\n" + strings.Repeat("2026-03-02 00:00:00,5,a\n", 500) + "2026-03-02 00:01:00,7,a\n"
	assert.EqualValues(t, 120, mustRead(t, text, naming("")).Seconds)
}

func TestYearsOfTwoDigits(t *testing.T) {
	for text, days := range map[string]int64{
		withTimes("date", "26/03/02", "26/03/03", "26/03/04"): 3,
		withTimes("date", "25-12-31", "26-01-01"):             2,
		withTimes("date", "26/03/26", "27/03/26"):             2,
		withTimes("date", "31.12.25", "01.01.26"):             2,
		withTimes("date", "25-Mar-26", "26-Mar-26"):           2,
		withTimes("date", "26/03/02"):                         0,
	} {
		assert.Equal(t, days, mustRead(t, text, naming("")).Seconds/day, text)
	}
}

func TestNamesOfCounts(t *testing.T) {
	for _, name := range []string{"request_count", "Message Count", "numRequests", "number of events", "hits"} {
		trace := mustRead(t, hourAs("time,"+name, time.DateTime, "ten"), naming(""))
		assert.EqualValues(t, 1200, trace.Messages, name)
		assert.Empty(t, trace.Warnings, name)
	}
}

func TestUnusedColumnsThatMayMatterGetAWarning(t *testing.T) {
	const log = "\n0,a,200\n0,a,200\n1,a,404\n"
	for _, c := range []struct {
		text, named string
		want        []Warning
	}{
		{hourAs("time,Anzahl", time.DateTime, "ten"), "", []Warning{"count-unused"}},
		{hourAs("time,Anzahl", time.DateTime, "ten"), "count=", nil},
		{"time,entity,orderCount" + log, "", []Warning{"count-unused"}},
		{"time,entity,status" + log, "", nil},
		{"time,entity,account" + log, "", nil},
		{hourAs("t,time_ms,count", "elapsed", "took", "ten"), "", []Warning{"time-unused"}},
		{hourAs("t,time_ms,count", "elapsed", "took", "ten"), "time=t", nil},
		{hourAs("row,time,count", "elapsed", "elapsed", "ten"), "", nil},
		{hourAs("at,time_ms,count", "epoch", "took", "ten"), "", []Warning{"time-unused"}},
	} {
		header, _, _ := strings.Cut(c.text, "\n")
		trace, err := Read(strings.NewReader(c.text), naming(c.named))
		require.NoError(t, err, header)
		assert.Equal(t, c.want, trace.Warnings, header)
	}
}
