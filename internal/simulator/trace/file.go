package trace

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/csv"
	"errors"
	"io"
	"math"
	"strings"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/base/savedtext"
	"github.com/droverhq/drover/sharding"
)

const (
	// headerWindow is how far into the file the header is looked for.
	headerWindow = 64 << 10
	// maxRowBytes bounds a row, which an unclosed quote would extend to the end of the file.
	maxRowBytes = 1 << 20
	// maxIDBytes bounds an entity ID, of which a few thousand are kept.
	maxIDBytes = 4096
)

// file is a CSV file that can be read more than once.
type file struct {
	data    *io.SectionReader
	names   map[string]string // Options.Columns
	metrics []string          // Options.Metrics
	header  header
	offset  int    // of the first row, in the text
	style   *style // nil until a value is ambiguous
	times   timeParser

	unusedTime string // the name of a column without a role that looks more like the time
}

// row is a line of the file. It has an entity or a shard.
type row struct {
	line         int
	second       int64
	entity       string
	shard        int
	count, bytes float64
	hasBytes     bool
	metrics      []float64
}

// text returns the contents as UTF-8 with line feeds, and without a byte-order mark.
func (f *file) text() (*bufio.Reader, error) {
	r := bufio.NewReaderSize(io.NewSectionReader(f.data, 0, f.data.Size()), headerWindow)
	starts := func(prefix string) bool {
		b, _ := r.Peek(len(prefix)) // an error comes again with the next read
		return string(b) == prefix
	}
	through := func(next io.Reader) { r = bufio.NewReaderSize(next, headerWindow) }
	if starts("\x1f\x8b") {
		unzipped, err := gzip.NewReader(r)
		if err != nil {
			return nil, err
		}
		through(unzipped)
	}
	if starts("PK\x03\x04") || starts("\xd0\xcf\x11\xe0") {
		return nil, errorAt(0, "this is a workbook or an archive: export it as CSV")
	}
	through(savedtext.NewReader(r))
	start, _ := r.Peek(headerWindow)
	if cr := bytes.IndexByte(start, '\r'); cr >= 0 && !bytes.Contains(start[:min(cr+3, len(start))], []byte("\n")) {
		through(lineFeeds{r})
	}
	return r, nil
}

// lineFeeds replaces the carriage returns of a file whose lines end in those alone.
type lineFeeds struct{ io.Reader }

func (l lineFeeds) Read(p []byte) (int, error) {
	n, err := l.Reader.Read(p)
	for i, c := range p[:n] {
		if c == '\r' {
			p[i] = '\n'
		}
	}
	return n, err
}

// readHeader finds the header, and the column of each role.
func (f *file) readHeader() error {
	text, err := f.text()
	if err != nil {
		return err
	}
	start, err := text.Peek(headerWindow)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if bytes.IndexByte(start, 0) >= 0 { // other bytes matter only in the columns that are used
		e, _ := errors.AsType[*savedtext.Error](savedtext.Check(start))
		return errorAt(e.Line, "%s", e.Message)
	}
	f.header, f.offset, err = findHeader(start, f.names)
	if err != nil {
		return err
	}
	if err := f.header.findMetrics(f.metrics); err != nil {
		return err
	}
	return f.chooseTime()
}

// rawRecords calls visit for each record that has data.
func (f *file) rawRecords(visit func(line int, record []string) error) error {
	text, err := f.text()
	if err != nil {
		return err
	}
	if _, err := text.Discard(f.offset); err != nil {
		return err
	}
	h := &f.header
	limited := &io.LimitedReader{R: text}
	reader := newReader(limited, h.delimiter)
	for line := h.line; ; {
		limited.N = maxRowBytes
		record, err := reader.Read()
		bad, isBad := errors.AsType[*csv.ParseError](err)
		switch {
		case limited.N == 0:
			return errorAt(line+1, "this row is longer than 1 MiB: close its quote")
		case errors.Is(err, io.EOF):
			return nil
		case isBad:
			return errorAt(h.line+bad.StartLine, "%v: put the field in quotes, and double the quotes in it", bad.Err)
		case err != nil:
			return err
		case h.skips(record):
			continue
		}
		line, _ = reader.FieldPos(0)
		line += h.line
		if strings.TrimSpace(strings.Join(record[min(len(h.names), len(record)):], "")) != "" {
			return errorAt(line, "the row has %d fields, the header %d: put values that contain %q in quotes",
				len(record), len(h.names), h.delimiter)
		}
		if err := visit(line, record); err != nil {
			return err
		}
	}
}

// records calls visit for each record that has data, with the field of each role and metric.
func (f *file) records(visit func(line int, fields []string) error) error {
	h := &f.header
	columns := h.columns()
	fields := make([]string, len(columns))
	return f.rawRecords(func(line int, record []string) error {
		for role, i := range columns {
			if fields[role] = ""; i >= 0 && i < len(record) {
				fields[role] = strings.TrimSpace(record[i])
			}
			if fields[role] == "" && i >= 0 && role != bytesColumn {
				return errorAt(line, "column %s is empty: fill it in, or delete the row", quote(h.names[i]))
			}
		}
		return visit(line, fields)
	})
}

// each calls visit for each row.
func (f *file) each(visit func(*row) error) error {
	f.times = timeParser{}
	var r row
	metrics := make([]float64, len(f.metrics))
	return f.records(func(line int, fields []string) error {
		r = row{line: line, entity: fields[entityColumn], count: 1, hasBytes: fields[bytesColumn] != ""}
		r.metrics = metrics
		if role, err := f.parse(&r, fields); err != nil {
			name := f.header.names[f.header.columns()[role]]
			return errorAt(line, "column %s: %s %v", quote(name), quote(fields[role]), err)
		}
		return visit(&r)
	})
}

// parse fills in a row. An error continues a sentence about the field of the role.
func (f *file) parse(r *row, fields []string) (role int, err error) {
	if r.second, err = f.time(fields); err != nil {
		return timeColumn, err
	}
	switch {
	case len(r.entity) > maxIDBytes:
		return entityColumn, errors.New("is too long for an ID")
	case !utf8.ValidString(r.entity): // another encoding would give other shards
		return entityColumn, errors.New("is not UTF-8: save the file as UTF-8")
	case r.entity == "":
		n, err := f.number(fields[shardColumn])
		if err != nil || n != math.Floor(n) || n >= sharding.MaxShards {
			return shardColumn, errors.New("is not a shard: want its number, from 0")
		}
		r.shard = int(n)
	}
	if fields[countColumn] != "" {
		if r.count, err = f.amount(fields[countColumn]); err != nil {
			return countColumn, err
		}
	}
	for k, text := range fields[roles:] {
		if r.metrics[k], err = f.amount(text); err != nil {
			return roles + k, err
		}
	}
	if r.hasBytes = r.hasBytes && fields[bytesColumn] != "-"; r.hasBytes { // as access logs write an unknown figure
		r.bytes, err = f.amount(fields[bytesColumn])
	}
	return bytesColumn, err
}

// style is what the unambiguous values of a file say about its ambiguous ones.
type style struct {
	decimalPoint, decimalComma bool
	dayFirst, monthFirst       bool
	shortDates                 shortDates
	times, compactTimes        int // rows, and those whose time looks like a compact date
}

// findStyle reads the whole file once more, the first time that it is needed.
func (f *file) findStyle() *style {
	if f.style == nil {
		f.style = &style{}
		// A row that cannot be read ends the evidence. The pass that is under way reports it.
		_ = f.records(func(_ int, fields []string) error {
			for _, text := range fields[shardColumn:] { // all of these are numbers
				f.style.noteNumber(text)
			}
			f.style.noteNumber(fields[timeColumn])
			f.style.noteDate(cmp.Or(fields[dateColumn], fields[timeColumn]))
			f.style.times++
			if _, compact, _ := f.header.parseCompact(fields[timeColumn]); compact {
				f.style.compactTimes++
			}
			return nil
		})
	}
	return f.style
}
