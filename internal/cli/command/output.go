package command

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/encoding/codec"
)

// JSONFlag adds --json, by which every command prints one JSON value instead of text for people.
func JSONFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("json", false, "print the result as JSON")
}

// WriteJSON prints one value, indented, with a newline.
func WriteJSON(w io.Writer, v any) error {
	text, err := codec.JSON(nil, v)
	if err != nil {
		return err
	}
	var indented bytes.Buffer
	_ = json.Indent(&indented, text, "", "  ") // the text is valid
	_, err = w.Write(append(indented.Bytes(), '\n'))
	return err
}

// WriteText prints lines for people. Names in them come from files that others wrote, modules and snapshots too: no
// control character of theirs gets to a terminal.
func WriteText(w io.Writer, text string) error {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = client.Printable(line)
	}
	_, err := io.WriteString(w, strings.Join(lines, "\n"))
	return err
}

// Table writes aligned columns. What stands in them comes from other nodes, from strategies and from whoever is in
// gossip: nothing of it may steer a terminal.
func Table(w io.Writer, rows func(row func(cells ...string))) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	rows(func(cells ...string) {
		for i := range cells {
			cells[i] = client.Printable(cells[i])
		}
		fmt.Fprintln(t, strings.TrimRight(strings.Join(cells, "\t"), "\t "))
	})
	return t.Flush()
}

// OrDash shows what is not there.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

const barWidth = 40

// Bar draws n of most, in eighths of a character, with the number behind it.
func Bar(n, most int) string {
	eighths := 0
	if most > 0 {
		eighths = n * barWidth * 8 / most
	}
	b := strings.Repeat("█", eighths/8)
	if rest := eighths % 8; rest > 0 {
		b += string([]rune(" ▏▎▍▌▋▊▉")[rest])
	}
	return strings.TrimLeft(b+" "+strconv.Itoa(n), " ")
}

// Counted puts a number before its noun.
func Counted(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return strconv.Itoa(n) + " " + noun
}

// DigestPrefix marks a module that the cluster has already.
const DigestPrefix = "sha256:"

// ShortDigest keeps as much of a digest as people compare, and any other text as it is.
func ShortDigest(text string) string {
	if n := len(DigestPrefix) + 12; len(text) > n && strings.HasPrefix(text, DigestPrefix) {
		return text[:n] + "…"
	}
	return text
}

// ByteSize gives a number of bytes for people.
func ByteSize(n uint64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	size, unit := float64(n)/1024, 0
	for ; size >= 1024; unit++ {
		size /= 1024
	}
	return fmt.Sprintf("%.1f %ciB", size, "KMGTPE"[unit])
}
