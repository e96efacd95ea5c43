package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/sharding"
)

const (
	boardCallers = 64
	// boardsBytes bounds the size of a side's boards together, and so the time that it takes to prepare them.
	boardsBytes = 16 * 512_000
)

var boardSizes = []int{200, 4000, 64_000, 512_000}

// sizes is the command size, with its flags. This program is also its node, because some boards are compiled in.
type sizes struct {
	services
	plot string
}

func (s *sizes) addFlags() {
	s.services.addFlags()
	flag.StringVar(&s.plot, "plot", "", "write the changes a second against the size to this SVG `file`")
	rounds := flag.Lookup("rounds")
	rounds.DefValue = "3"
	_ = rounds.Value.Set(rounds.DefValue) // it is a number
}

func (s *sizes) run(o options) (err error) {
	s.options = o
	if len(s.selectedSizes()) == 0 && !o.only.MatchString("entries") && !o.only.MatchString("workerd") {
		return errors.New(`-only selects nothing; it is matched against "changes: 4 kB" and the other sizes, ` +
			`"entries" and "workerd"`)
	}
	s.root, err = checkout()
	if err != nil {
		return err
	}
	s.program, err = os.Executable()
	if err != nil {
		return err
	}
	s.dir = os.Getenv(isolatedDir)
	if s.dir != "" {
		return s.besideWorkerd(table{os.Stdout})
	}
	// The disk baseline refuses a temporary directory that is in memory.
	_, _, stop, err := startDisk(settings{})
	if err != nil {
		return err
	}
	s.dir, err = os.MkdirTemp("", "drover-bench")
	if err != nil {
		return errors.Join(err, stop())
	}
	return errors.Join(stop(), report(o, s.replicated, s.isolated), os.RemoveAll(s.dir))
}

func (s *sizes) selectedSizes() []int {
	return slices.DeleteFunc(slices.Clone(boardSizes), func(size int) bool {
		return !s.only.MatchString("changes: " + sizeName(size))
	})
}

// replicated runs the sections that use three nodes.
func (s *sizes) replicated(_ options, out table) (err error) {
	changes, entries := len(s.selectedSizes()) > 0, s.only.MatchString("entries")
	if !changes && !entries {
		return nil
	}
	b := &testbed{services: &s.services, section: "size"}
	defer func() { err = errors.Join(err, b.stop()) }()
	c, err := b.startBoardCluster()
	if err == nil && changes {
		err = s.changes(b, c, out)
	}
	if err == nil && entries {
		err = s.entries(c, out)
	}
	return err
}

// changes measures a small change against the size of the board.
func (s *sizes) changes(b *testbed, c *boardCluster, out table) error {
	etcd, err := b.etcdBoards()
	if err != nil {
		return fmt.Errorf("start etcd, which is the baseline: %w", err)
	}
	sides := append([]*boardSide{etcd}, c.sides()...)
	if postgresPrograms() == "" {
		fmt.Fprintln(out, "\nPostgreSQL is left out, because it is not installed.")
	} else {
		postgres, err := b.postgresBoards()
		if err != nil {
			return err
		}
		sides = append(sides, postgres)
	}
	var results []sizeResult
	for _, size := range s.selectedSizes() {
		fmt.Fprintf(os.Stderr, "\n%s boards of %s", time.Now().Format(time.TimeOnly), sizeName(size))
		r := sizeResult{size: size}
		boards := min(boardCallers, boardsBytes/size)
		r.sides, err = prepareBoards(sides, boards, size/cardBytes)
		if err != nil {
			return err
		}
		r.turns, err = contest(load{Entities: boards, Callers: boardCallers, For: s.turn}, s.rounds, r.sides...)
		if err != nil {
			return err
		}
		results = append(results, r)
	}
	out.sizes(results)
	if s.plot == "" {
		return nil
	}
	return os.WriteFile(s.plot, plotSizes(results), 0o600)
}

func prepareBoards(sides []*boardSide, boards int, cards ...int) (all []*boardSide, err error) {
	for _, side := range sides {
		for _, n := range cards {
			prepared, err := side.prepared(boards, n)
			if err != nil {
				return nil, err
			}
			all = append(all, prepared)
		}
	}
	return all, nil
}

// entries compares one call to a large collection with one to a small collection.
func (s *sizes) entries(c *boardCluster, out table) error {
	out.head("One of 100 000 entries", "with 10 entries", "One caller uses random cards of one board, on three nodes.")
	for _, language := range []string{"TypeScript", "Python"} {
		t := sharding.TypeName(strings.ToLower(language))
		pair, err := prepareBoards([]*boardSide{c.side(language, t, "fill", moveMessage)}, 1, 100_000, 10)
		if err != nil {
			return err
		}
		for _, op := range []*boardSide{c.side("change", t, "", moveMessage), c.side("read", t, "", readMessage)} {
			pair[0].call, pair[1].call = op.call, op.call
			turns, err := contest(load{Entities: 1, Callers: 1, For: s.turn / 2}, s.rounds, pair...)
			if err != nil {
				return err
			}
			latency := func(t turn) float64 { return 1e6 / t.rate }
			out.pair(fmt.Sprintf("%s, µs per %s", language, op), turns, latency, -2)
			out.pair(fmt.Sprintf("%s, processor µs per %s", language, op), turns, serverTime, -2)
		}
	}
	return nil
}

// isolated runs besideWorkerd in a copy of this program, in a network namespace.
func (s *sizes) isolated(_ options, out table) error {
	if !s.only.MatchString("workerd") {
		return nil
	}
	if missing := s.hasPeer(s.workerd()); missing != nil {
		_, err := fmt.Fprintf(out, "\nworkerd is left out: %v.\n", missing)
		return err
	}
	child, err := startIsolated(s.dir)
	if err != nil {
		return fmt.Errorf("workerd only runs in a network namespace, and none can be created: %w", err)
	}
	return child.Wait()
}

func (s *sizes) besideWorkerd(out table) (err error) {
	if err := enterIsolation(); err != nil {
		return err
	}
	b := &testbed{services: &s.services, section: "board", clusters: map[string]*nodeGroup{}}
	defer func() { err = errors.Join(err, b.stop()) }()
	peer := &runner{side: workerd}
	if err := startWorkerd(b, peer); err != nil {
		return err
	}
	c, err := b.cluster("board", 1, (*testbed).typeScriptBoard)
	if err != nil {
		return err
	}
	pair, err := prepareBoards([]*boardSide{
		httpBoards("Drover", c.nodes[0].http, "/entities/counter/", b.servers[1:]),
		httpBoards("workerd", peer.web.address, "/board/", b.servers[:1]),
	}, 1, 5000)
	if err != nil {
		return err
	}
	out.head("One board of 5 000 cards", "workerd", "A TypeScript collection on one node, with idempotency keys.\n"+
		peer.note+", has a row for each card and stores no keys.")
	for _, callers := range []int{1, boardCallers} {
		turns, err := contest(load{Entities: 1, Callers: callers, For: s.turn}, s.rounds, pair...)
		if err != nil {
			return err
		}
		out.pair(fmt.Sprintf("changes a second, %d in flight", callers), turns, callRate, 0)
		out.pair(fmt.Sprintf("processor µs per change, %d in flight", callers), turns, serverTime, 0)
	}
	return nil
}
