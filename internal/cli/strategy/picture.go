package strategy

import (
	"fmt"
	"html"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
)

func isHTML(path string) bool { return strings.EqualFold(filepath.Ext(path), ".html") }

// checkPicture holds the name of a file for a picture against what can be written; "" is none.
func checkPicture(cmd *cobra.Command, flag, file string) error {
	if file == "" || isHTML(file) || strings.EqualFold(filepath.Ext(file), ".svg") {
		return nil
	}
	return command.UsageOf(cmd)("--%s %q: name a file that ends with .svg or .html", flag, file)
}

// pictureStyle is what pictures have in common: light or dark as the reader has it. Colours are written out, as not
// every viewer knows variables; those of data are Okabe's and Ito's, which colour-blind people tell apart.
const pictureStyle = `text{fill:#1f2328}.ground{fill:#fff}.dim{fill:#59636e}.loud{fill:#b3261e;font-weight:bold}.line{stroke:#d1d9e0;fill:none}.strong{stroke:#59636e;fill:none}
.title{font-size:16px;font-weight:bold}.end{text-anchor:end}.middle{text-anchor:middle}
@media(prefers-color-scheme:dark){text{fill:#f0f6fc}.ground{fill:#0d1117}.dim{fill:#9198a1}.loud{fill:#ff8f85}.line{stroke:#3d444d}.strong{stroke:#9198a1}}
`

// picture is an SVG that is being drawn. What its title and description say is read to people who do not see it.
type picture struct {
	strings.Builder

	title string
}

// newPicture begins a picture of a size in pixels. The style is added to what pictures have in common.
func newPicture(width, height int, title, description, style string) *picture {
	p := &picture{title: title}
	p.add(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" width="%d" height="%d" font-family="system-ui,sans-serif" font-size="12" role="img" aria-labelledby="title description">`,
		width, height, width, height)
	p.add(`<title id="title">%s</title><desc id="description">%s</desc>`, svgText(title), svgText(description))
	p.add(`<style>%s%s</style><rect class="ground" width="100%%" height="100%%"/>`, pictureStyle, style)
	return p
}

// add writes a line.
func (p *picture) add(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

// text writes a text whose baseline begins at a place, in classes of the style.
func (p *picture) text(x, y float64, class, text string) {
	p.add(`<text x="%.1f" y="%.1f" class="%s">%s</text>`, x, y, class, svgText(text))
}

// file ends the picture and gives it as the name of its file wants it. More comes behind it in a page.
func (p *picture) file(name, more string) []byte {
	p.add("</svg>")
	svg := p.String()
	if !isHTML(name) {
		return []byte(svg)
	}
	return []byte(`<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<meta name="color-scheme" content="light dark">
<title>` + svgText(p.title) + `</title>
<style>body{margin:0;font:14px system-ui,sans-serif;background:#fff;color:#1f2328}svg{display:block;max-width:100%;height:auto}
@media(prefers-color-scheme:dark){body{background:#0d1117;color:#f0f6fc}}</style>
` + svg + more)
}

// svgText returns a text as XML can hold it.
func svgText(text string) string { return html.EscapeString(printable(text)) }

// cut shortens a text after so many letters.
func cut(text string, letters int) string {
	if r := []rune(text); len(r) > letters {
		return string(r[:letters-1]) + "…"
	}
	return text
}

// writeFile writes what a flag asks for.
func writeFile(flag, file string, content []byte) error {
	if err := os.WriteFile(file, content, 0o666); err != nil {
		return command.WithHint(err,
			fmt.Sprintf("--%s must name a file in an existing, writable directory", flag))
	}
	return nil
}
