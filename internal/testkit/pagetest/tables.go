package pagetest

import (
	"fmt"
	"os"
	"regexp"
	"strings"
)

// Row is a row of a generated table. Its key selects the table.
type Row struct{ Key, Text string }

var (
	generatedTable = regexp.MustCompile(`(?s)<!-- generated:(.*?)-->\n.*?<!-- end of generated -->`)
	identifier     = regexp.MustCompile(`\b[a-z]+([._][a-z]+)+(=\w+)?\b|\b[a-z]+=\w+|\B/[a-z][\w/{}]*`)
)

// Markdown formats the keys and paths in a help text as code.
func Markdown(help string) string { return identifier.ReplaceAllString(help, "`$0`") }

// fillTables returns the page with a new table between each "<!-- generated: PREFIX… -->" and the next
// "<!-- end of generated -->". A row belongs to the longest prefix of its key, and a table is ordered by its prefixes.
// A row without a prefix is an error, and so is a prefix without a row.
func fillTables(page, header string, rows []Row) (string, error) {
	byPrefix := map[string]string{}
	tables := generatedTable.FindAllStringSubmatch(page, -1)
	for _, row := range rows {
		longest := ""
		for _, table := range tables {
			for prefix := range strings.FieldsSeq(table[1]) {
				if strings.HasPrefix(row.Key, prefix) && len(prefix) > len(longest) {
					longest = prefix
				}
			}
		}
		if longest == "" {
			return "", fmt.Errorf("no table has %s: add a prefix of it to a comment <!-- generated: … -->", row.Key)
		}
		byPrefix[longest] += row.Text + "\n"
	}
	for _, table := range tables {
		text := header + "\n" + strings.Repeat("|---", strings.Count(header, "|")-1) + "|\n"
		for prefix := range strings.FieldsSeq(table[1]) {
			if byPrefix[prefix] == "" {
				return "", fmt.Errorf("the prefix %s selects no row, or is listed twice", prefix)
			}
			text += byPrefix[prefix]
			delete(byPrefix, prefix)
		}
		text = "<!-- generated:" + table[1] + "-->\n\n" + text + "\n<!-- end of generated -->"
		page = strings.Replace(page, table[0], text, 1)
	}
	return page, nil
}

// CheckTables returns an error unless the page at path has the tables of these rows. With update, it writes them.
func CheckTables(path, header string, rows []Row, update bool) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	want, err := fillTables(string(page), header, rows)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", path, err)
	case want == string(page):
		return nil
	case update:
		return os.WriteFile(path, []byte(want), 0o600)
	}
	return fmt.Errorf("the tables of %s differ from the declarations: run make golden", path)
}
