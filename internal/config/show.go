package config

import (
	"fmt"
	"strings"

	"github.com/droverhq/drover/internal/base/tomldoc"
)

// Show returns the effective configuration as TOML. Secrets come out as if they were not set, with a comment that says
// how many there are; apart from them and the queries of URLs, it reads back to the same configuration.
func (c *Config) Show() string {
	var b strings.Builder
	for _, t := range tables {
		if !t.list {
			c.showTable(&b, t, 0)
			continue
		}
		for i := range t.count(c) {
			c.showTable(&b, t, i)
		}
	}
	return strings.TrimLeft(b.String(), "\n")
}

func (c *Config) showTable(b *strings.Builder, t table, i int) {
	b.WriteString(header(t))
	var tables []*key // the user's own tables have to come last
	for j, k := range t.keys {
		if c.omits(k, i) {
			continue
		}
		field := k.shown(c, i)
		if isTable(field) {
			tables = append(tables, &t.keys[j])
			continue
		}
		fmt.Fprintf(b, "%s = %s", k.name, formatField(field))
		switch n := secrets(field); {
		case n == 1:
			b.WriteString(" # set, not shown")
		case n > 1:
			fmt.Fprintf(b, " # %d set, not shown", n)
		}
		b.WriteString("\n")
	}
	for n, own := range tables {
		entries := asTable(own.field(c, i))
		if n > 0 && len(entries) == 0 {
			continue
		}
		if own.name != "" {
			fmt.Fprintf(b, "[%s.%s]\n", t.name, own.name)
		}
		for _, name := range sortedKeys(entries) {
			fmt.Fprintf(b, "%s = %s\n", tomldoc.QuoteKey(name), tomldoc.FormatValue(entries[name]))
		}
	}
}

// shown is field without the credentials that the URL of a service or a routee may have.
func (k key) shown(c *Config, i int) any {
	field := k.written(c, i)
	if address, ok := field.(*string); ok && k.name == "url" {
		if base, query, _ := strings.Cut(*address, "?"); query != "" {
			return new(base + "?REDACTED") // as redact.URL, which this package may not import
		}
	}
	return field
}

func header(t table) string {
	switch {
	case t.name == "":
		return ""
	case t.list:
		return "\n[[" + t.name + "]]\n"
	default:
		return "\n[" + t.name + "]\n"
	}
}

func isTable(field any) bool {
	switch field.(type) {
	case *map[string]string, *map[string]any:
		return true
	}
	return false
}

func asTable(field any) map[string]any {
	out := map[string]any{}
	switch f := field.(type) {
	case *map[string]string:
		for k, v := range *f {
			out[k] = v
		}
	case *map[string]any:
		return *f
	}
	return out
}

// Tree returns the effective configuration as nested maps for JSON: durations, sizes and rates as in TOML, and
// "(not shown)" for secrets.
func (c *Config) Tree() map[string]any {
	out := map[string]any{}
	for _, t := range tables {
		if !t.list {
			at := out
			if t.name != "" {
				at = map[string]any{}
				out[t.name] = at
			}
			c.fillTree(at, t, 0)
			continue
		}
		list := []any{}
		for i := range t.count(c) {
			at := map[string]any{}
			c.fillTree(at, t, i)
			list = append(list, at)
		}
		out[t.name] = list
	}
	return out
}

func (c *Config) fillTree(into map[string]any, t table, i int) {
	for _, k := range t.keys {
		if c.omits(k, i) {
			continue
		}
		at, name := into, k.name
		if head, tail, ok := strings.Cut(name, "."); ok {
			inner, _ := at[head].(map[string]any)
			if inner == nil {
				inner = map[string]any{}
				at[head] = inner
			}
			at, name = inner, tail
		}
		field := k.shown(c, i)
		switch f := field.(type) {
		case *map[string]string, *map[string]any:
			own := asTable(field)
			if name == "" {
				for key, v := range own {
					at[key] = v
				}
			} else {
				at[name] = jsonable(own)
			}
		case *Secret:
			at[name] = f.String()
		case *[]Secret:
			list := make([]string, len(*f))
			for j := range list {
				list[j] = hidden
			}
			at[name] = list
		default:
			v, ok := parseValue(formatField(field))
			if !ok {
				panic("config: " + formatField(field) + " is not TOML")
			}
			at[name] = v
		}
	}
}

// jsonable replaces the numbers that JSON does not have by their names.
func jsonable(v any) any {
	switch v := v.(type) {
	case map[string]any:
		out := make(map[string]any, len(v))
		for k, e := range v {
			out[k] = jsonable(e)
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i, e := range v {
			out[i] = jsonable(e)
		}
		return out
	case float64:
		if s := tomldoc.FormatValue(v); strings.HasSuffix(s, "inf") || s == "nan" {
			return s
		}
	}
	return v
}

// Sample returns what "drover config example" prints: every key with a comment, at its default, and one type, one
// router and one routee.
func Sample() string {
	c := Default()
	c.Types, c.Routers, c.Routees = []Type{DefaultType()}, []Router{DefaultRouter()}, []Routee{DefaultRoutee()}
	var b strings.Builder
	for _, t := range tables {
		if t.name != "" {
			b.WriteString("\n")
		}
		comment(&b, t.doc)
		if t.name == "" {
			b.WriteString("\n")
		}
		b.WriteString(strings.TrimPrefix(header(t), "\n"))
		for _, k := range t.keys {
			comment(&b, k.doc)
			b.WriteString(sampleKey(t, k, k.field(c, 0)))
		}
	}
	return b.String()
}

func sampleKey(t table, k key, field any) string {
	switch {
	case isTable(field) && k.sample != "":
		return fmt.Sprintf("[%s.%s]\n%s\n", t.name, k.name, k.sample)
	case isTable(field):
		return "# " + k.example + "\n"
	case k.example != "":
		return fmt.Sprintf("# %s = %s\n", k.name, k.example)
	case k.sample != "":
		return fmt.Sprintf("%s = %s\n", k.name, k.sample)
	default:
		return fmt.Sprintf("%s = %s\n", k.name, formatField(field))
	}
}

// comment writes text as TOML comments, wrapped.
func comment(b *strings.Builder, text string) {
	for paragraph := range strings.SplitSeq(text, "\n") {
		b.WriteString(wrap("# ", paragraph))
	}
}

// wrap breaks a paragraph into lines that each begin with prefix and end in a newline.
func wrap(prefix, paragraph string) string {
	const width = 110
	var b strings.Builder
	line, space := prefix, ""
	for word := range strings.FieldsSeq(paragraph) {
		if len(line)+len(space)+len(word) > width {
			b.WriteString(line + "\n")
			line, space = prefix, ""
		}
		line, space = line+space+word, " "
	}
	return b.String() + line + "\n"
}

// Reference returns the keys as Markdown, for docs/reference/config.md.
func Reference() string {
	c := Default()
	c.Types, c.Routers, c.Routees = []Type{DefaultType()}, []Router{DefaultRouter()}, []Routee{DefaultRoutee()}
	var b strings.Builder
	for _, t := range tables {
		switch {
		case t.name == "":
			b.WriteString("### Top-level keys\n")
		case t.list:
			fmt.Fprintf(&b, "\n### `[[%s]]`\n\n%s", t.name, wrap("", markdown(t.doc)))
		default:
			fmt.Fprintf(&b, "\n### `[%s]`\n\n%s", t.name, wrap("", markdown(t.doc)))
		}
		b.WriteString("\n| Key | Default | Description |\n|---|---|---|\n")
		for _, k := range t.keys {
			standard := "`" + formatField(k.field(c, 0)) + "`"
			name := "`" + k.name + "`"
			switch {
			case isTable(k.field(c, 0)) && k.name == "":
				name, standard = "any", "none"
			case isTable(k.field(c, 0)):
				name, standard = "`["+t.name+"."+k.name+"]`", "empty"
			case t.name == "" && k.name == "name":
				standard = "host name"
			case k.standard != "":
				standard = k.standard
			case strings.HasSuffix(k.doc, "Required."):
				standard = "required"
			}
			fmt.Fprintf(&b, "| %s | %s | %s |\n", name, standard, markdown(k.doc))
		}
	}
	return b.String()
}

// markdown keeps the characters of a text that Markdown tables would take for their own.
func markdown(s string) string {
	return strings.NewReplacer("|", `\|`, "\n", " ", "[[", `\[\[`, "]]", `\]\]`, "[", `\[`, "]", `\]`, "<",
		"&lt;").Replace(s)
}
