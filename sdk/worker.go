package sdk

import (
	"embed"
	"errors"
	"strings"

	"github.com/droverhq/drover/internal/base/gosource"
)

//go:embed worker/all/* worker/go/*.go worker/python/*.py worker/shell/*.sh worker/typescript/*.json
//go:embed worker/typescript/src/*.ts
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

// WorkerProject returns the files of a new worker by their paths, with slashes.
func (l Language) WorkerProject(name string) (map[string]string, error) {
	p := project{}
	err := errors.Join(p.copy(workerFiles, "worker/all", ""), p.copy(workerFiles, "worker/"+l.Name, ""))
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

// addWorkerPackage makes a project a Go module with a copy of package worker.
func (p project) addWorkerPackage(name string) error {
	library, err := gosource.Of("worker")
	if err != nil {
		return err
	}
	for at, text := range library.Files {
		p["drover/"+at] = text
	}
	const drover, version = "github.com/droverhq/drover", "\n\ngo 1.26.0\n"
	p["drover/go.mod"], p["go.sum"] = "module "+drover+version+library.Require, library.Sums
	p["go.mod"] = "module example.org/" + name + version + "\nrequire " + drover + " v0.10.0\n" + library.Require +
		"\nreplace " + drover + " => ./drover\n"
	return nil
}
