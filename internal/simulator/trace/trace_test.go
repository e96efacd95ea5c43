package trace

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/sharding"
)

func mustRead(t *testing.T, text string, o Options) *Trace {
	t.Helper()
	trace, err := Read(strings.NewReader(text), o)
	require.NoError(t, err, "%q", text)
	return trace
}

func wide(text string, bigEndian bool) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		if b = append(b, byte(unit), byte(unit>>8)); bigEndian {
			slices.Reverse(b[len(b)-2:])
		}
	}
	return string(b)
}

func zipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	w.Write([]byte(text))
	w.Close()
	return b.String()
}

const plain = "time,entity,count,bytes\n0,zoë,1.5,1000\n1,bob,2000,64\n2,zoë,3,2500\n3,bob,4,\n"

// timed returns plain with other times.
func timed(name string, times ...string) string {
	return fmt.Sprintf("%s;entity;count;bytes\n%s;zoë;1.5;1000\n%s;bob;2000;64\n%s;zoë;3;2500\n%s;bob;4;\n",
		name, times[0], times[1], times[2], times[3])
}

// around returns four seconds around a midnight.
func around(before, after, zone string) string {
	return timed("time", before+"23:59:58"+zone, before+"23:59:59"+zone, after+"00:00:00"+zone, after+"00:00:01"+zone)
}

// forms all mean the same as plain.
var forms = map[string]string{
	"byte-order mark":     "\ufeff" + plain,
	"UTF-16":              wide("\ufeff"+strings.ReplaceAll(plain, ",", "\t"), false),
	"UTF-16, other order": wide("\ufeff"+plain, true),
	"gzip":                zipped(plain),
	"CRLF":                strings.ReplaceAll(plain, "\n", "\r\n"),
	"CR":                  strings.ReplaceAll(plain, "\n", "\r"),
	"no last line end":    strings.TrimSpace(plain),
	"title":               "sep=,\nOrders, by \"time\"\n\n# exported\n" + plain + ",,,\n\n",
	"concatenated":        strings.Replace(plain, "2,zoë", "\ufefftime,entity,count,bytes\n2,zoë", 1),
	"spaces":              strings.ReplaceAll(plain, ",", " , "),
	"semicolons": "time;entity;count;bytes\n0,0;zoë;1,5;1.000\n" +
		"1,25;bob;2.000;64\n2,5;zoë;3;2 500\n3;bob;4;-\n",
	"quotes and others": "Note,\"Size\",Entity ID,Messages,@timestamp\n\"a,\n\"\"b\"\"\",\"1,000\",\"zoë\",1.5,0\n" +
		",64,bob,\"2,000.0\",1\n,2.5E+03,zoë,3,2\n,,bob,4,3,\n",
	"exponents": "time;entity;count;bytes\n0;zoë;1.500E+00;1000\n1;bob;2.000E+03;64\n" +
		"2;zoë;3;2,500E+03\n3;bob;4;\n",
	"unsorted":     "time,entity,count,bytes\n2,zoë,3,2500\n3,bob,4,\n0,zoë,1.5,1000\n1,bob,2000,64\n",
	"epoch":        timed("ts", "1767225600", "1767225601.9", "1767225602", "1767225603"),
	"milliseconds": timed("ts", "1767225600000", "1767225601999", "1767225602000", "1767225603500"),
	"nanoseconds": timed("ts", "1767225600100000000", "1767225601100000000", "1767225602100000000",
		"1767225603100000000"),
	"unit":        timed("Time (ms)", "0", "1000", "2999", "3000"),
	"serial days": timed("time_days", "46023", "46023.00001157", "46023.00002315", "46023.00003472"),
	"digits":      timed("time", "20260131235958", "20260131235959", "20260201000000", "20260201000001"),
	"RFC 3339":    around("2026-01-31T", "2026-02-01T", ".25Z"),
	"zones": timed("time", "2026-01-01T00:00:00Z", "2026-01-01T01:00:01+01:00", "2025-12-31 19:00:02-05",
		"2026-01-01 00:00:03 UTC"),
	"log4j":       around("2026-01-31 ", "2026-02-01 ", ",123"),
	"access log":  around("[31/Jan/2026:", "[01/Feb/2026:", " +0100]"),
	"day first":   around("31/01/2026 ", "01/02/2026 ", ""),
	"month first": around("1/31/26 ", "2/1/26 ", ""),
	"dots":        around("01.02.2026 ", "02.02.2026 ", ""),
	"one day": timed("time", "1/2/2026 11:59:58 AM", "1/2/2026 11:59:59 AM", "1/2/2026 12:00:00 PM",
		"1/2/2026 12:00:01 pm"),
	"clock": timed("time", "9:59:58", "9:59:59", "10:00:00", "10:00:01"),
	"date and time": timed("date;time", "2026-01-31;23:59:58", "2026-01-31;23:59:59", "2026-02-01;00:00:00",
		"2026-02-01;00:00:01"),
}

func TestForms(t *testing.T) {
	want := mustRead(t, plain, Options{Shards: 64})
	zoe, bob := sharding.ShardOf("zoë", 64), sharding.ShardOf("bob", 64)
	for second, rates := range [][2]float64{{1.5, 0}, {0, 2000}, {3, 0}, {0, 4}} {
		require.Equal(t, rates, [2]float64{want.rates[second][zoe], want.rates[second][bob]})
	}
	for round, sizes := range [][2]float64{{1000, 64}, {2500, 64}} {
		require.Equal(t, sizes, [2]float64{want.sizes[round][zoe], want.sizes[round][bob]})
	}
	for name, text := range forms {
		t.Run(name, func(t *testing.T) {
			got := mustRead(t, text, Options{Shards: 64})
			got.Columns = want.Columns
			assert.Equal(t, want, got)
		})
	}
	piped, err := Read(io.MultiReader(strings.NewReader(plain)), Options{Shards: 64})
	require.NoError(t, err)
	assert.Equal(t, want, piped)
	named := mustRead(t, strings.Replace(plain, "time,entity", "when,id", 1),
		Options{Shards: 64, Columns: map[string]string{"time": "When"}})
	assert.Equal(t, want.rates, named.rates)
}

var refused = map[string]struct {
	line int
	text string
}{
	"empty":              {0, ""},
	"workbook":           {0, "PK\x03\x04"},
	"no header":          {1, "1,a\n2,b\n"},
	"no entity":          {2, "Title\ntime,user\n1,a\n"},
	"no rows":            {1, "time,entity\n"},
	"a column twice":     {1, "time,entity,count,count\n1,a,1,2\n"},
	"unquoted comma":     {3, "time,entity,count\n1,a,1\n2,a,1,5\n"},
	"cut off":            {3, "time,entity,count\n1,a,1\n2,a"},
	"total":              {3, "time,entity,count\n1,a,1\nTotal,all,1\n"},
	"open quote":         {3, "time,entity\n1,a\n2,\"b\n3,c\n"},
	"after a long field": {4, "time,entity,note\n1,a,\"x\ny\"\n2,,z\n"},
	"UTF-16, no mark":    {1, wide(plain, false)},
	"code page":          {2, "time,entity\n1,zo\xeb\n"},
	"negative":           {2, "time,entity,count\n1,a,-1\n"},
	"NaN":                {2, "time,entity,count\n1,a,NaN\n"},
	"huge":               {2, "time,entity,count\n1,a,1e300\n"},
	"unit":               {2, "time,entity,bytes\n1,a,5 MB\n"},
	"ambiguous number":   {3, "time;entity;count\n1;a;5\n2;a;1,234\n"},
	"ambiguous date":     {3, "time,entity\n01/02/2026 10:00,a\n02/02/2026 10:00,a\n"},
	"no such date":       {2, "time,entity\n2026-02-30 10:00,a\n"},
	"mixed zones":        {3, "time,entity\n2026-01-01 10:00,a\n2026-01-01 10:00Z,a\n"},
	"two zone names":     {3, "time,entity\n2026-11-01 01:30 PDT,a\n2026-11-01 01:30 PST,a\n"},
	"name and offset":    {3, "time,entity\n2026-01-01 10:00Z,a\n2026-01-01 11:00 CET,a\n"},
	"midnight":           {3, "time,entity\n23:59:59,a\n00:00:00,a\n"},
	"lost digits":        {2, "time,entity\n1.76723E+12,a\n"},
	"serial days":        {2, "time,entity\n46023.25,a\n46023.5,a\n"},
	"outlier":            {2, "time,entity\n1767225600,a\n0,a\n"},
	"no such shard":      {3, "time,shard\n1,7\n1,8\n"},
	"half a shard":       {2, "time,shard\n1,0.5\n"},
}

func TestRefusalsNameTheLine(t *testing.T) {
	check := func(name string, line int, text string, o Options) {
		_, err := Read(strings.NewReader(text), o)
		var e *Error
		if assert.ErrorAs(t, err, &e, name) {
			assert.Equal(t, line, e.Line, "%s: %v", name, err)
		}
	}
	for name, c := range refused {
		check(name, c.line, c.text, Options{Shards: 8})
	}
	check("endless row", 3, "time,entity\n1,a\n2,\""+strings.Repeat("3,c\n", maxRowBytes), Options{Shards: 8})
	check("separator", 1, "time,shard\n1,1\n", Options{Shards: 8, KeySeparator: ":"})
	check("named column", 1, plain, Options{Shards: 8, Columns: map[string]string{"count": "hits"}})
}

func TestKeySeparator(t *testing.T) {
	rows := []byte("time,entity,count\n0,ada,2\n")
	for i := range 10_000 {
		rows = fmt.Appendf(rows, "0,ada::%d::x,1\n0,user%d::1,1\n", i, i)
	}
	text := string(rows)
	whole := mustRead(t, text, Options{Shards: 16})
	assert.Less(t, whole.BusiestShardShare, 0.08)
	keyed := mustRead(t, text, Options{Shards: 16, KeySeparator: "::"})
	shard := int(sharding.ShardOf("ada", 16))
	assert.Equal(t, Key{Key: "ada", Shard: shard, Share: 10_002.0 / 20_002}, keyed.BusiestKeys[0])
	assert.Equal(t, shard, keyed.BusiestShard)
	assert.Greater(t, keyed.rates[0][shard], 10_002.0)
}

// A sample lasts until the next one, and a long trace is played faster at the same rates.
func TestSamples(t *testing.T) {
	text := "time,shard,count\n"
	for minute := range 60 {
		text += fmt.Sprintf("%d,2,%d\n", 60*minute, 600*(1+minute/30))
	}
	for rounds, speed := range map[int]int64{0: 1, 260: 7, 2: 900} {
		trace := mustRead(t, text, Options{InferShards: true, Rounds: rounds})
		require.Equal(t, []int64{3600, speed, 3}, []int64{trace.Seconds, trace.Speed, int64(trace.Shards)})
		total := 0.0
		for _, second := range trace.rates {
			total += second[2] * float64(speed)
		}
		assert.InDelta(t, trace.Messages, total, 1e-6)
		load := trace.Workload()
		late, _ := load(trace.Rounds - 1)
		first, _ := load(1)
		assert.Equal(t, []uint32{0, 0, 10}, first.Rate)
		assert.Equal(t, []uint32{0, 0, 10_000}, first.RateSlow)
		assert.Nil(t, first.Bytes)
		if rounds != 2 {
			assert.Equal(t, []uint32{0, 0, 20_000}, late.RateFast)
		}
	}
}

// generated is a file of rows of one length, each with another entity. It notes the heap as its end is read.
type generated struct{ rows, heap int }

const generatedHeader, generatedRow = "time,entity,bytes    \n", "%08d,e%07d,100\n"

func (g *generated) ReadAt(p []byte, at int64) (int, error) {
	const size = len(generatedHeader)
	var b []byte
	for i := int(at) / size; len(b) < len(p)+size; i++ {
		if i == 0 {
			b = append(b, generatedHeader...)
		} else {
			b = fmt.Appendf(b, generatedRow, i, i)
		}
	}
	if int(at)+len(p) == size*(g.rows+1) {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		g.heap = int(m.HeapAlloc)
	}
	return copy(p, b[int(at)%size:]), nil
}

func TestMemoryDoesNotGrow(t *testing.T) {
	var heaps []int
	for _, rows := range []int{maxSized + 1000, 3 * maxSized} {
		g := &generated{rows: rows}
		trace, err := Read(io.NewSectionReader(g, 0, int64(len(generatedHeader)*(rows+1))), Options{Shards: 4})
		require.NoError(t, err)
		assert.LessOrEqual(t, trace.Rounds, DefaultRounds)
		assert.True(t, trace.EstimatedSizes)
		for _, size := range trace.sizes[0] {
			assert.InEpsilon(t, 100*rows/4, size, 0.03)
		}
		heaps = append(heaps, g.heap)
	}
	assert.Less(t, heaps[1], heaps[0]+2<<20)
}

// A file is refused, or all its messages are played.
func FuzzRead(f *testing.F) {
	for _, text := range forms {
		f.Add([]byte(text), "")
	}
	for _, c := range refused {
		f.Add([]byte(c.text), ":")
	}
	f.Fuzz(func(t *testing.T, data []byte, separator string) {
		trace, err := Read(bytes.NewReader(data), Options{Shards: 8, Rounds: 10, KeySeparator: separator})
		if err != nil {
			return
		}
		require.True(t, trace.Rounds >= 1 && trace.Rounds <= 10, trace.Rounds)
		total := 0.0
		for _, second := range trace.rates[:trace.Rounds*secondsPerRound] {
			for _, rate := range second {
				total += rate * float64(trace.Speed)
			}
		}
		require.InDelta(t, trace.Messages, total, 1e-6*(1+trace.Messages))
		trace.Workload()(trace.Rounds)
		trace.Text(3)
	})
}
