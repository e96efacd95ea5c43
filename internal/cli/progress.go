package cli

import (
	"fmt"
	"io"
	"os"

	"github.com/droverhq/drover/internal/client"
)

// progress is a line on a terminal that is written over and over; elsewhere it is nothing.
type progress struct {
	w     io.Writer // nil: no terminal
	drawn bool
}

func progressOf(w io.Writer) *progress {
	f, ok := unescaped(w).(*os.File)
	if !ok {
		return &progress{}
	}
	info, err := f.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return &progress{}
	}
	return &progress{w: f}
}

// at shows n of all.
func (p *progress) at(n, all int, what string) {
	if p.w == nil {
		return
	}
	p.drawn = true
	fmt.Fprintf(p.w, "\r\x1b[K%s of %d %s", bar(n, all), all, what)
}

// draw shows a line. The terminal cuts it at its edge: a line that wraps could not be written over.
func (p *progress) draw(line string) {
	if p.w == nil {
		return
	}
	p.drawn = true
	fmt.Fprintf(p.w, "\r\x1b[K\x1b[?7l%s\x1b[?7h", client.Printable(line))
}

// end clears the line.
func (p *progress) end() {
	if p.drawn {
		fmt.Fprint(p.w, "\r\x1b[K")
	}
}
