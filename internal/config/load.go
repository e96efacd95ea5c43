package config

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/base/savedtext"
	"github.com/droverhq/drover/internal/base/tomldoc"
)

// sourceSet is how messages name the --set flag; environment variables are named by themselves.
const sourceSet = "--set"

// ErrNoFile is what Load's error wraps when the configuration file itself is not there.
var ErrNoFile = errors.New("no such file")

// maxFile bounds what is read: no node.toml is larger, and a wrong --config (a disk image, a device) ends at once.
const maxFile = 1 << 20

// Options say what Load reads. Every layer may be left out.
type Options struct {
	File     string   // path, read unless Data is given, and named in messages
	Data     []byte   // contents of the file
	Env      []string // as os.Environ gives it; only DROVER_… is looked at
	Set      []string // key=value, as given to --set
	Hostname func() (string, error)
	Entities []string // names that entity may have; nil: Entities
	Files    bool     // whether the files that the configuration names must be there
	Types    []Type   // that a program gives in Go: see given.go
	Foreign  bool     // the file may be for another program: an entity that is none of Entities is a warning

	// CheckPostgres, if set, returns what is wrong with postgres.url. Only the driver can parse that.
	CheckPostgres func(url string) error
}

// Load applies the layers in order, takes the host's name if none is given, and validates. The error is Errors with
// everything that is wrong, or says why the file cannot be read.
func Load(o Options) (*Config, error) {
	var err error
	if o.File, err = ExpandHome(o.File); err != nil {
		return nil, &Error{File: o.File, Message: err.Error()}
	}
	l := &loader{config: Default(), file: o.File, set: map[string]string{}, given: o.Types}
	if o.File != "" || o.Data != nil {
		if err := l.readFile(o); err != nil {
			return nil, err
		}
	}
	l.addGiven()
	l.environment(o.Env)
	for _, flag := range o.Set {
		l.flag(flag)
	}
	if _, given := l.set["name"]; !given {
		l.hostName(o.Hostname)
	}
	l.config.lowerDigests()
	l.expandHomes()
	l.followFile(o)
	l.inheritBackups()
	entities := o.Entities
	if entities == nil {
		entities = Entities
	}
	l.resolveStorage(entities)
	l.defaultWorkerTypes(o.Types, entities)
	wrong := map[string]bool{} // what could not be read at all is not judged by its default or zero value too
	for _, e := range l.errs {
		wrong[e.Key] = true
	}
	foreign := false // the file is for another program
	for _, f := range l.config.validate(entities) {
		switch {
		case wrong[l.config.pretty(f.path)]:
		case f.foreign && o.Foreign:
			foreign = true
			odd := l.place(f.path)
			odd.Message = f.message + ". Start that program with this file (docs/entities/embedding.md): drover " +
				"run refuses it"
			l.config.warnings = append(l.config.warnings, odd.Error())
		default:
			l.fail(f.path, f.message)
		}
	}
	for i := range l.config.Types {
		if o.Entities != nil || !LacksLoadURL(l.config, &l.config.Types[i], nil) {
			continue
		}
		path := tomldoc.Index("type", i) + ".load.url"
		const text = `not set (want where this node gets load.metrics, such as "http://127.0.0.1:1234/load")`
		if !foreign {
			l.fail(path, text)
			continue
		}
		odd := l.place(path) // a program with kinds of its own may have a function instead
		odd.Message = text + ". Your program needs a function for them: drover run refuses it"
		l.config.warnings = append(l.config.warnings, odd.Error())
	}
	if o.Files {
		l.files()
	}
	if url := l.config.Postgres.URL; url != "" && o.CheckPostgres != nil {
		if err := o.CheckPostgres(url.Reveal()); err != nil {
			l.fail("postgres.url", err.Error())
		}
	}
	if err := l.errs.orNil(); err != nil {
		return nil, err
	}
	l.config.warnings = append(append(l.config.warnings, l.config.oddities()...), l.unplaced()...)
	return withTrimmedLabels(l.config), nil
}

// files checks that the files that the configuration names are there.
func (l *loader) files() {
	need := map[string]string{"tls.ca": l.config.TLS.CA, "tls.cert": l.config.TLS.Cert, "tls.key": l.config.TLS.Key}
	for i, t := range l.config.Types {
		if path, ok := t.StrategyPath(); ok && strategyProblem(t.Strategy) == "" {
			need[tomldoc.Index("type", i)+".strategy"] = path
		}
		if t.Role == "" || slices.Contains(l.config.Roles, t.Role) { // other nodes never call the service
			paths := map[string]*string{}
			l.config.servicePaths(i, paths)
			for key, path := range paths {
				need[key] = *path
			}
		}
	}
	secretFiles := map[string]*string{}
	l.config.secretPaths(secretFiles)
	for key, path := range secretFiles {
		need[key] = *path
	}
	need["http.tls.cert"], need["http.tls.key"] = l.config.HTTP.TLSCert, l.config.HTTP.TLSKey
	for path, file := range need {
		if file == "" || slices.ContainsFunc(l.errs, func(e *Error) bool { return e.Key == l.pretty(path) }) {
			continue
		}
		info, err := os.Stat(file)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			l.fail(path, tomldoc.QuoteText(file)+": no such file")
		case err != nil:
			l.fail(path, tomldoc.QuoteText(file)+" "+reason(err))
		case info.IsDir():
			l.fail(path, tomldoc.QuoteText(file)+" is a directory")
		}
	}
}

type loader struct {
	config *Config
	file   string
	spots  map[string]tomldoc.Spot
	set    map[string]string // path of a key that a layer has set → source; empty: the file
	source string            // of the layer that is being read; empty: the file
	given  []Type            // by the program, and not named by the file yet
	errs   Errors
}

func (l *loader) readFile(o Options) error {
	data := o.Data
	if data == nil {
		var err error
		if data, err = readLimited(o.File); err != nil {
			return err
		}
	}
	text, err := savedtext.UTF8(data)
	if e, ok := errors.AsType[*savedtext.Error](err); ok {
		return Errors{{File: o.File, Line: e.Line, Col: e.Column, Message: e.Message}}
	}
	doc := string(text)
	tree := map[string]any{}
	if err := tomldoc.Decode(doc, &tree); err != nil {
		return Errors{syntaxError(o.File, doc, err)}
	}
	l.spots = tomldoc.Locate(doc)
	l.apply(schema(), tomldoc.Normal(tree), "", 0)
	return nil
}

func readLimited(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil, &Error{File: path, Message: ErrNoFile.Error(), cause: ErrNoFile}
		}
		return nil, &Error{File: path, Message: reason(err)}
	}
	defer func() { _ = f.Close() }() // nothing was written
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, &Error{File: path, Message: reason(err)}
	}
	if len(data) > maxFile {
		return nil, &Error{File: path, Message: "larger than 1MiB: not a node.toml"}
	}
	return data, nil
}

// reason is an error of the file system without the path, which the message names already.
func reason(err error) string {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return "cannot be read: " + e.Err.Error()
	}
	return "cannot be read: " + err.Error()
}

func syntaxError(file, doc string, err error) *Error {
	at, message, offset := tomldoc.Syntax(doc, err)
	out := &Error{File: file, Line: at.Line, Col: at.Col, Message: "not TOML: " + message}
	switch path := tomldoc.LastKey(doc[:offset]); {
	case strings.HasPrefix(path, `""`) && strings.Contains(message, "already"): // it breaks off in a [header], before the name
		out.Message = "not TOML: this table is there already; a list of tables has two brackets each time, as [[router]]"
	case path != "" && schema().at(path).secret(): // the library quotes what it stumbles over
		out.Message = "not TOML, at or after " + path + ": the value may be a secret and is not shown (strings " +
			"need quotes)"
	case unquotedPrefix.MatchString(lineAt(doc, offset)):
		out.Message += "; " + hintTagKey
	}
	return out
}

// lineAt returns the line of a text that has an offset.
func lineAt(text string, offset int) string {
	line, _, _ := strings.Cut(text[strings.LastIndexByte(text[:offset], '\n')+1:], "\n")
	return line
}

// node is a level of the key table, as a tree.
type node struct {
	children map[string]*node
	key      *key
	table    *table // of a [[table]]
}

// schema is the key table as a tree.
var schema = sync.OnceValue(func() *node {
	root := &node{}
	for i := range tables {
		t := &tables[i]
		at := root
		if t.name != "" {
			at = root.child(t.name)
		}
		if t.list {
			at.table = t
		}
		for j := range t.keys {
			leaf := at
			if name := t.keys[j].name; name != "" {
				for _, part := range strings.Split(name, ".") {
					leaf = leaf.child(part)
				}
			}
			leaf.key = &t.keys[j]
		}
	}
	return root
})

func (n *node) child(name string) *node {
	if n.children == nil {
		n.children = map[string]*node{}
	}
	if n.children[name] == nil {
		n.children[name] = &node{}
	}
	return n.children[name]
}

// secret says whether a key at or below this level holds a secret.
func (n *node) secret() bool {
	if n.key != nil {
		return n.key.secret
	}
	for _, child := range n.children {
		if child.secret() {
			return true
		}
	}
	return false
}

// at finds the level that a path leads to, as far as the key table goes: what stands deeper is of that level too.
func (n *node) at(path string) *node {
	for rest := path; rest != "" && n.key == nil; {
		var part string
		part, rest, _ = strings.Cut(rest, ".")
		part, _, _ = strings.Cut(part, "[")
		child := n.children[part]
		if child == nil {
			break
		}
		n = child
	}
	return n
}

// apply puts a value where the tree says. i is the element of the [[table]] that path lies in.
func (l *loader) apply(n *node, v any, path string, i int) {
	if n.key != nil {
		l.set[path] = l.source
		if w := assign(n.key.written(l.config, i), v); w != nil {
			l.fail(path+w.element, w.message)
		}
		return
	}
	if n.table != nil {
		l.applyList(n, v, path)
		return
	}
	m, ok := v.(map[string]any)
	if !ok {
		header := "[" + path + "]"
		if name, _, element := strings.Cut(path, "["); element {
			header = "[[" + name + "]]"
		}
		got := tomldoc.Describe(v)
		if n.secret() { // tokens = "…": what stands there is a token
			got = tomldoc.Kind(v)
		}
		l.fail(path, "want a table, "+header+", got "+got)
		return
	}
	for _, name := range sortedKeys(m) {
		if child := n.children[name]; child != nil {
			l.apply(child, m[name], tomldoc.Join(path, name), i)
			continue
		}
		l.unknown(n, path, name)
	}
}

func (l *loader) applyList(n *node, v any, path string) {
	list, ok := v.([]any)
	if !ok {
		l.set[path] = l.source
		l.fail(path, wrongType("a list of tables, [["+path+"]]", v).message)
		return
	}
	n.table.clear(l.config)
	maps.DeleteFunc(l.set, func(p, _ string) bool { return strings.HasPrefix(p, path+"[") })
	element := &node{children: n.children}
	for i, e := range list {
		n.table.add(l.config)
		at := tomldoc.Index(path, i)
		l.set[at] = l.source
		if n.table.name == "type" {
			l.fromGiven(e, i, at)
		}
		l.apply(element, e, at, i)
	}
}

// unknown reports a key that is in no table.
func (l *loader) unknown(n *node, path, name string) {
	full := tomldoc.Join(path, name)
	e := l.place(full)
	if s, ok := l.spots[full]; ok && l.source == "" {
		e.Line, e.Col = s.Key.Line, s.Key.Col
	}
	e.Message = "unknown key" + suggestKey(n, l.pretty(path), name)
	if l.isWorkerKey(path, name) {
		e.Message = fmt.Sprintf("unknown key (did you mean %q?)", "worker."+name)
	}
	l.errs = append(l.errs, e)
}

// suggestKey names what an unknown key was probably meant to be: a neighbour, or the same name in another table.
func suggestKey(n *node, path, name string) string {
	if near := tomldoc.Nearest(name, sortedKeys(n.children)); near != "" {
		return fmt.Sprintf(" (did you mean %q?)", tomldoc.Join(path, near))
	}
	if elsewhere := tablesWith(name); len(elsewhere) > 0 {
		return " here (there is one in " + strings.Join(elsewhere, ", ") + ")"
	}
	var names []string
	for _, t := range tables {
		for _, k := range t.keys {
			names = append(names, k.name)
		}
	}
	if near := tomldoc.Nearest(name, names); near != "" {
		if elsewhere := tablesWith(near); len(elsewhere) > 0 {
			return fmt.Sprintf(" here (did you mean %q in %s?)", near, strings.Join(elsewhere, ", "))
		}
		return fmt.Sprintf(" here (did you mean %q, above the first table?)", near)
	}
	return ""
}

// tablesWith returns the headers of the tables that have a key of a name.
func tablesWith(name string) (headers []string) {
	for _, t := range tables {
		for _, k := range t.keys {
			switch {
			case k.name != name || t.name == "":
			case t.list:
				headers = append(headers, "[["+t.name+"]]")
			default:
				headers = append(headers, "["+t.name+"]")
			}
		}
	}
	return headers
}

// fail reports what is wrong with the value at a path.
func (l *loader) fail(path, message string) {
	e := l.place(path)
	e.Message = message
	l.errs = append(l.errs, e)
}

// place says where the value at a path came from: the nearest enclosing thing that some layer has set.
func (l *loader) place(path string) *Error {
	e := &Error{File: l.file, Key: l.pretty(path), Source: l.source}
	for p := path; p != ""; p = tomldoc.Parent(p) {
		source, ok := l.set[p]
		if !ok {
			continue
		}
		if source != "" {
			e.Source = source
		}
		break
	}
	if e.Source != "" {
		e.File = ""
		return e
	}
	for p := path; p != ""; p = tomldoc.Parent(p) {
		_, isSet := l.set[p]
		// A default that clashes has no place of its own; the header of a [table] would mislead.
		if s, ok := l.spots[p]; ok && (p == path || isSet || strings.HasSuffix(p, "]")) {
			e.Line, e.Col = s.Value.Line, s.Value.Col
			return e
		}
	}
	return e
}

func (l *loader) pretty(path string) string { return l.config.pretty(path) }

// pretty names the elements of a [[table]] by their name where they have one: type[0].fuel is type.counter.fuel.
func (c *Config) pretty(path string) string {
	name := func(table string, i int) string {
		switch {
		case table == "type" && i < len(c.Types):
			return c.Types[i].Name
		case table == "router" && i < len(c.Routers):
			return c.Routers[i].Name
		case table == "routee" && i < len(c.Routees):
			return c.Routees[i].Path
		}
		return ""
	}
	head, rest, ok := strings.Cut(path, "]")
	if !ok {
		return path
	}
	var i int
	table, number, ok := strings.Cut(head, "[")
	if _, err := fmt.Sscan(number, &i); !ok || err != nil {
		return path
	}
	if n := name(table, i); n != "" {
		return tomldoc.Join(table, n) + rest
	}
	return path
}

// hostName makes the host's name the node's. One that is no name is left to
// validation, which then says where it is from.
func (l *loader) hostName(hostname func() (string, error)) {
	if hostname == nil {
		hostname = os.Hostname
	}
	l.set["name"] = "host name (set name to another)"
	if name, err := hostname(); err == nil {
		l.config.Name = name
	}
}

// flag applies one --set key=value.
func (l *loader) flag(arg string) {
	l.source = sourceSet
	defer func() { l.source = "" }()
	bad := func(message string) {
		l.errs = append(l.errs, &Error{Source: sourceSet, Key: printable(arg), Message: message})
	}
	parts, rest := flagKey(arg)
	value, given := strings.CutPrefix(rest, "=")
	if !given {
		// What follows may be a secret, whatever is meant to part it from the key: show nothing of it.
		if end := strings.IndexFunc(arg, func(r rune) bool { return !tomldoc.IsBare(r) && r != '.' }); end >= 0 {
			arg = arg[:end]
		}
		bad(`want key=value, such as gossip.bind=127.0.0.1:7946`)
		return
	}
	value, arg = strings.TrimSpace(value), arg[:len(arg)-len(rest)]
	if slices.Contains(parts, "") || !utf8.ValidString(arg) {
		bad("not a dotted key")
		return
	}
	if !utf8.ValidString(value) {
		bad("the value is not UTF-8 text")
		return
	}
	l.setText(parts, value)
}

// printable shortens what a user typed so that it fits a message.
func printable(s string) string {
	s = strings.ToValidUTF8(s, "?")
	if r := []rune(s); len(r) > 80 {
		s = string(r[:80]) + "…"
	}
	return strings.Trim(tomldoc.QuoteText(s), `"`)
}

// setText sets the key named by parts to a value given as text.
func (l *loader) setText(parts []string, value string) {
	n, path, element := schema(), "", 0
	for at := 0; at < len(parts); at++ {
		part := parts[at]
		if n.key != nil {
			l.setInside(n, path, element, parts[at:], value)
			return
		}
		if n.table != nil {
			i := l.element(n.table, part)
			if i < 0 {
				return
			}
			path, element = tomldoc.Index(path, i), i
			n = &node{children: n.children}
			continue
		}
		child := n.children[part]
		if child == nil {
			l.unknown(n, path, part)
			return
		}
		n, path = child, tomldoc.Join(path, part)
	}
	if n.key != nil {
		l.apply(n, fromText(n.key.written(l.config, element), value), path, element)
		return
	}
	l.set[path] = l.source
	v, ok := parseValue(value)
	if !ok {
		v = value
	}
	l.apply(n, v, path, element)
}

// element finds the element of a [[table]] by its name, or reports that there is none and returns -1.
func (l *loader) element(t *table, name string) int {
	var names []string
	for i := range t.count(l.config) {
		have, _ := text(t.keys[0].field(l.config, i))
		if have == name {
			return i
		}
		names = append(names, have)
	}
	known := "none is configured"
	if len(names) > 0 {
		known = "there is " + strings.Join(names, ", ")
	}
	e := l.place(tomldoc.Join(t.name, name))
	e.Message = fmt.Sprintf("no [[%s]] has this name; %s%s", t.name, known, tomldoc.DidYouMean(name, names))
	l.errs = append(l.errs, e)
	return -1
}

// setInside sets a key below a table that is the user's own: tags and [type.config].
func (l *loader) setInside(n *node, path string, element int, parts []string, value string) {
	full := path
	for _, p := range parts {
		full = tomldoc.Join(full, p)
	}
	v, ok := parseValue(value)
	if !ok {
		v = value
	}
	switch f := n.key.field(l.config, element).(type) {
	case *map[string]string:
		if len(parts) == 1 {
			if _, isText := v.(string); !isText {
				v = value
			}
			l.set[full] = l.source
			(*f)[parts[0]] = v.(string)
			return
		}
	case *map[string]any:
		m := *f
		for _, p := range parts[:len(parts)-1] {
			inner, ok := m[p].(map[string]any)
			if !ok {
				inner = map[string]any{}
				m[p] = inner
			}
			m = inner
		}
		l.set[full] = l.source
		m[parts[len(parts)-1]] = tomldoc.Plain(v)
		return
	}
	l.fail(full, "unknown key: "+path+" has no keys below it")
}

// parseValue reads one TOML value.
func parseValue(s string) (any, bool) {
	var doc map[string]any
	if err := tomldoc.Decode("v = "+s, &doc); err != nil || len(doc) != 1 {
		return nil, false
	}
	v, ok := doc["v"]
	return tomldoc.Normal(v), ok
}

// fromText turns text into the value that a field takes: TOML, or a bare word. For fields that hold text, whatever is
// no TOML text is meant as it stands (name=7, zone=true); a list may be one element, or some between commas.
func fromText(field any, s string) any {
	v, ok := parseValue(s)
	_, isText := v.(string)
	_, isList := v.([]any)
	switch field.(type) {
	case *[]string, *[]Secret, *keyRules:
		if ok && isList {
			return v
		}
		if ok && isText {
			return []any{v}
		}
		list := []any{}
		for _, part := range strings.Split(s, ",") {
			if part = strings.TrimSpace(part); part != "" {
				list = append(list, part)
			}
		}
		return list
	case *bool, *int, *int64, *float64, *map[string]string, *map[string]any:
		if ok {
			return v
		}
		return s
	default:
		if ok && isText {
			return v
		}
		return s
	}
}
