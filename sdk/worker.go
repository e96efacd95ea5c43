package sdk

import (
	"embed"
	"errors"
	"strings"

	"github.com/droverhq/drover/internal/base/gosource"
)

//go:embed worker/all/* worker/go/*.go worker/python/*.py worker/shell/*.sh worker/typescript/*.json
//go:embed worker/typescript/src/*.ts worker/named/*
var workerFiles embed.FS

// WorkerLanguages returns those that a new worker can be in.
func WorkerLanguages() []Language {
	return []Language{
		{"typescript", "TypeScript", "src/worker.ts", "npm install", "npm start"},
		{"python", "Python", "worker.py", "", "python3 worker.py"},
		{"go", "Go", "worker.go", "", "go run ."},
		{"shell", "shell", "worker.sh", "", "./worker.sh"},
	}
}

// workerTests has the command that runs a new worker's tests, for each language with a library.
var workerTests = map[string]string{
	"typescript": "npm install && npm test", "python": "python3 -m unittest", "go": "go test",
}

// withNames turns the templates' numbers into names and data.
var withNames = strings.NewReplacer(
	"12 shards", "the names in `__NAME__.jsonl`",
	"Kill a worker,", "`drover dev` follows that file. Elsewhere, run `drover shard sync __NAME__ __NAME__.jsonl "+
		"--delete`.\n\n"+
		"Kill a worker,",
	// Go
	`%d starts with epoch %d", shard.ID(),`, `%s starts with %s and epoch %d", shard.Name(), shard.Data(),`,
	`%d stops", shard.ID()`, `%s stops", shard.Name()`,
	"[]float64{500, 100, 100}[shard.ID()%3]", "100",
	"New(t, 12,", "NewNamed(t,",
	"Grant(1)", `GrantName("oslo", map[string]string{"url": "https://oslo.example"})`,
	// TypeScript
	"${shard.id} starts with", "${shard.name} starts with ${JSON.stringify(shard.data)} and",
	"shard.id % 3 === 0 ? 500 : 100", "100",
	"shards: 12", "named: true",
	"await kit.grant(1)", `await kit.grant("oslo", { url: "https://oslo.example" })`,
	// Python, and the rest of TypeScript
	"{shard.id} starts with", "{shard.name} starts with {shard.data} and",
	"500 if shard.id % 3 == 0 else 100", "100",
	"shards=12", "named=True",
	"kit.grant(1)", `kit.grant("oslo", {"url": "https://oslo.example"})`,
	"{shard.id} stops", "{shard.name} stops",
	// shell
	`while read -r shard _; do echo "$shard cost $((shard % 3 ? 100 : 500))"; done`, `cut -f1 | sed "s/$/ cost 100/"`,
	"$DROVER_SHARD starts with", "$DROVER_NAME starts with $DROVER_DATA and",
)

// WorkerProject returns the files of a new worker by their paths, with slashes.
func (l Language) WorkerProject(name string, named bool) (map[string]string, error) {
	p := project{}
	err := errors.Join(p.copy(workerFiles, "worker/all", ""), p.copy(workerFiles, "worker/"+l.Name, ""))
	if named {
		for at, text := range p {
			p[at] = withNames.Replace(text)
		}
		err = errors.Join(err, p.copy(workerFiles, "worker/named/node.toml", "node.toml"),
			p.copy(workerFiles, "worker/named/names.jsonl", name+".jsonl"))
	}
	if command := workerTests[l.Name]; command != "" {
		p["README.md"] += "\nThe handler's tests need no node: `" + command + "`.\n"
	}
	fill := strings.NewReplacer("__NAME__", name, "__SOURCE__", l.Source, "__START__", l.Start)
	for at, text := range p {
		p[at] = fill.Replace(text)
	}
	switch l.Name {
	case "go":
		return p, errors.Join(err, p.addWorkerPackage(name))
	case "shell":
		return p, err
	case "typescript":
		err = errors.Join(err, p.copy(files, "typescript/template/tsconfig.json", "tsconfig.json"),
			p.copy(files, "typescript/template/drover", "drover"))
	}
	return p, errors.Join(err, p.copy(files, l.Name+"/template/VENDOR", "VENDOR"), p.addLibrary(l.Name))
}

// addWorkerPackage makes a project a Go module with a copy of package worker and its test kit.
func (p project) addWorkerPackage(name string) error {
	library, err := gosource.Of("worker", "worker/workertest")
	if err != nil {
		return err
	}
	for at, text := range library.Files {
		p["drover/"+at] = text
	}
	const drover, version = "github.com/droverhq/drover", "\n\ngo 1.26.0\n"
	p["drover/go.mod"], p["go.sum"] = "module "+drover+version+library.Require, library.Sums
	p["go.mod"] = "module example.org/" + name + version + "\nrequire " + drover + " v0.11.0\n" + library.Require +
		"\nreplace " + drover + " => ./drover\n"
	return nil
}
