package strategy

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/strategy/records"
)

// recordChoice says which records replay and backtest read.
type recordChoice struct {
	path   string
	typ    string
	record string // digest of an input, its beginning, or failed
	last   int
	module host.Digest // those of one module; zero: of any

	skipShadows bool // leave out the calls of shadows
	skipped     int  // how many of those each has passed over
}

func (r *recordChoice) flags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&r.typ, "type", "", "use only the records of this sharded `type`")
	flags.StringVar(&r.record, "record", "",
		"use only the record with this input `digest` or digest prefix (see 'drover shard explain' or --list); "+
			"'failed' selects failed calls, 'latest' the newest record")
	flags.IntVar(&r.last, "last", 0, "use only the last `n` records")
}

// check takes the command line for what it says of records.
func (r *recordChoice) check(cmd *cobra.Command, path string) error {
	r.path = path
	if r.record != "" {
		r.record = strings.TrimSuffix(r.record, "…") // as lists show it
		if r.record == latestRecord {
			r.record, r.last = "", 1
		} else if r.record != failedRecords && !recordDigest.MatchString(r.record) {
			return command.UsageError(fmt.Errorf("--record %q: want %s and at least 8 hex digits, %s or %s", r.record,
				command.DigestPrefix, failedRecords, latestRecord),
				"copy a digest from the INPUT column of 'drover strategy replay DATA_DIR --list'")
		}
	}
	if r.last < 0 || r.last == 0 && cmd.Flags().Changed("last") {
		return command.UsageOf(cmd)("--last %d: at least 1", r.last)
	}
	return nil
}

// recordDigest is a digest, or as much of it as tells records apart.
var recordDigest = regexp.MustCompile(`^` + command.DigestPrefix + `[0-9a-f]{8,64}$`)

// latestRecord stands for the newest one.
const latestRecord = "latest"

// failedRecords stands for those that ended in another verdict than ok.
const failedRecords = "failed"

// named says whether --record means the record.
func (r *recordChoice) named(rec *host.Record) bool {
	switch r.record {
	case "":
		return true
	case failedRecords:
		return rec.Verdict != host.VerdictOK
	}
	return strings.HasPrefix(rec.InputDigest.String(), r.record)
}

// wanted says whether a record is asked for, but for --last. One that cannot be read may be, unless that is one record
// alone.
func (r *recordChoice) wanted(e records.Entry) bool { return r.matches(e) && !r.skips(e) }

func (r *recordChoice) skips(e records.Entry) bool {
	return r.skipShadows && e.Err == nil && e.Record.Shadow
}

func (r *recordChoice) matches(e records.Entry) bool {
	if e.Err != nil {
		return r.record == ""
	}
	return (r.typ == "" || e.Record.Type == r.typ) && (r.module == (host.Digest{}) || e.Record.Digest == r.module) &&
		r.named(e.Record)
}

// selection is what a first reading found: numbers, and how many there are. What a node adds later is not part of it.
type selection struct {
	from, to uint64
	count    int
	// unreadable counts those that cannot be read, asked for or not.
	unreadable int
}

func (r *recordChoice) selection() (selection, error) {
	var numbers []uint64
	unreadable := 0
	err := records.Read(r.path, func(e records.Entry) error {
		if e.Err != nil {
			unreadable++
		}
		if r.wanted(e) {
			numbers = append(numbers, e.Number)
		}
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, records.ErrNoRecords) {
		err = command.WithHint(err,
			"name the data_dir of a node, as in its node.toml, or a file that 'drover strategy "+
				"replay DATA_DIR --export FILE' wrote")
	}
	if err != nil || len(numbers) == 0 {
		return selection{unreadable: unreadable}, err
	}
	if r.last > 0 {
		numbers = numbers[max(0, len(numbers)-r.last):]
	}
	return selection{numbers[0], numbers[len(numbers)-1], len(numbers), unreadable}, nil
}

// each hands over what is asked for, oldest first.
func (r *recordChoice) each(f func(e records.Entry, n, all int) error) error {
	s, err := r.selection()
	if err != nil {
		return err
	}
	if s.count == 0 {
		what := "no record"
		if r.typ != "" {
			what += fmt.Sprintf(" of type %q", r.typ)
		}
		switch r.record {
		case "":
		case failedRecords:
			what += " of a call that failed"
		default:
			what += " of input " + r.record
		}
		if r.module != (host.Digest{}) {
			what += " of module " + r.module.String()
		}
		if r.skipShadows {
			what += " (calls of shadows are left out)"
		}
		if s.unreadable > 0 {
			what += fmt.Sprintf("; %s could not be read: see --list without --record",
				command.Counted(s.unreadable, "record"))
		}
		return command.WithHint(fmt.Errorf("%s: %s", r.path, what),
			"only the leader records calls: try the data_dir of another node, or --list without --type, "+
				"--record and module")
	}
	n := 0
	return records.Read(r.path, func(e records.Entry) error {
		if r.skips(e) && r.matches(e) && (r.last == 0 || e.Number >= s.from) {
			r.skipped++
		}
		if !r.wanted(e) || e.Number < s.from || e.Number > s.to {
			return nil
		}
		n++
		return f(e, n, s.count)
	})
}
