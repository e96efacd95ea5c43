package trace

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func withTimes(header string, times ...string) string {
	return header + ",entity\n" + strings.Join(times, ",a\n") + ",a\n"
}

func TestCompactDates(t *testing.T) {
	for text, seconds := range map[string]int64{
		withTimes("date", "20260228", "20260301", "20260302"):             3 * day,
		withTimes("time", "2026022823", "2026030100"):                     2 * 3600,
		withTimes("time", "202603020958", "202603020959", "202603021000"): 180,
		withTimes("time", "20260302095959.5", "20260302100000.5"):         2,
		withTimes("time", "20260302095959123", "20260302100000123"):       2,
		withTimes("time", "20260302T0959", "20260302T1000"):               120,
		withTimes("time", "20260302 095959", "20260302 100000"):           2,
		withTimes("date,time", "20260228,23:59:59", "20260301,00:00:00"):  2,
		withTimes("date,time", "20260228,235959", "20260301,000000"):      2,
		// These are numbers.
		withTimes("time_s", "20260228", "20260301"):           146,
		withTimes("time", "20260099", "20260100", "20260101"): 3,
		withTimes("time", "1701202612", "1701202613"):         2,
		withTimes("time", "260301", "260302"):                 2,
	} {
		trace, err := Read(strings.NewReader(text), Options{Shards: 1, Rounds: 1})
		if assert.NoError(t, err, text) {
			assert.Equal(t, seconds, trace.Seconds, text)
		}
	}
}

func TestDoubtfulCompactDatesAreRefused(t *testing.T) {
	for text, line := range map[string]int{
		withTimes("date", "20260228", "20260230", "20260301"):       3,
		withTimes("date", "20260230", "20260228", "20260301"):       3,
		withTimes("date", "28022026", "01032026"):                   2,
		withTimes("time", "022820260958", "022820260959"):           2,
		withTimes("time", "260302095959", "260302100000"):           2,
		withTimes("date", "260228", "260301"):                       2,
		withTimes("date,time", "20260302,95959", "20260302,100000"): 2,
	} {
		_, err := Read(strings.NewReader(text), Options{Shards: 1, Rounds: 1})
		var e *Error
		if assert.ErrorAs(t, err, &e, text) {
			assert.Equal(t, line, e.Line, "%s%v", text, err)
		}
	}
}
