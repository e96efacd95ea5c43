package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"

	goclient "github.com/droverhq/drover/client"
)

const droverAck = "fsync of the embedded store's log"

var (
	builtIn    = counterSide("built-in", "", builtInKeys)
	typeScript = counterSide("TypeScript", "node", func(b *testbed) (string, error) {
		return httpKeys(b.typeScript())
	})
	python      = counterSide("Python", "python3", func(b *testbed) (string, error) { return httpKeys(b.python()) })
	smallModule = counterSide("small module", "", func(b *testbed) (string, error) {
		return moduleKeys(filepath.Join(b.root, "sdk", "assemblyscript", "counter", "counter.wasm")), nil
	})
	goModule = counterSide("module in Go", "", func(b *testbed) (string, error) {
		return moduleKeys(b.goModule()), nil
	})
	shadowed = &side{name: "TypeScript with a shadow", ack: droverAck, installed: inPath("node"), start: startShadowed}

	routing     = clientSide("routing client", clusterSize, goclient.Config{})
	forwarding  = clientSide("forwarding client", clusterSize, goclient.Config{DisableRouting: true})
	withKeys    = clientSide("Go client with keys", 1, goclient.Config{})
	withoutKeys = clientSide("Go client without keys", 1, goclient.Config{DisableAutoKeys: true})
)

func builtInKeys(*testbed) (string, error) { return builtInEntity, nil }

func httpKeys(url string, err error) (string, error) {
	return fmt.Sprintf("entity = \"http\"\nurl = %q", url), err
}

func moduleKeys(path string) string {
	return fmt.Sprintf("entity = \"wasm\"\nservice.module = %q", path)
}

func (b *testbed) typeScript() (string, error) {
	return b.serve(nil, "node", filepath.Join(b.root, "sdk", "typescript", "bench", "counter.js"))
}

func (b *testbed) python() (string, error) {
	return b.serve(nil, "python3", "-B", filepath.Join(b.root, "sdk", "python", "bench", "counter.py"))
}

func inPath(program string) func(*services) error {
	return func(*services) error {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%s is not installed, or not in PATH", program)
		}
		return nil
	}
}

// counterSide is one node, called over plain HTTP. interpreter is the program that its service needs, if any.
func counterSide(name, interpreter string, keys func(*testbed) (string, error)) *side {
	d := &side{name: name, ack: droverAck}
	if interpreter != "" {
		d.installed = inPath(interpreter)
	}
	d.start = func(b *testbed, r *runner) (err error) {
		if r.nodes, err = b.cluster(name, 1, keys); err != nil {
			return err
		}
		r.overHTTP(r.nodes.nodes[0].http, entityPath)
		if interpreter != "" {
			version, err := output(interpreter, "--version")
			r.note = fmt.Sprintf("`%s`: %s", interpreter, version)
			return err
		}
		return nil
	}
	return d
}

// watched is a side that measures a watcher on another side's node.
func watched(d side) *side {
	d.name, d.watch = d.name+" watcher", true
	return &d
}

func startShadowed(b *testbed, r *runner) error {
	shadow, err := b.typeScript()
	if err != nil {
		return err
	}
	r.nodes, err = b.cluster(r.name, 1, func(b *testbed) (string, error) {
		keys, err := httpKeys(b.typeScript())
		return keys + fmt.Sprintf("\nservice.allow = [%q]", shadow), err
	})
	if err != nil {
		return err
	}
	address := r.nodes.nodes[0].http
	r.overHTTP(address, entityPath)
	r.check = func() (err error) {
		r.note, err = shadowCounts(address)
		return err
	}
	return await(0, func() error {
		_, err := send(http.MethodPut, address, "/cluster/services/counter?shadow=1", fmt.Sprintf(`{"url":%q}`, shadow))
		return err
	})
}

// shadowCounts says how much the shadow has done, and fails unless it has worked.
func shadowCounts(address string) (string, error) {
	text, err := send(http.MethodGet, address, "/cluster/services", "")
	if err != nil {
		return "", err
	}
	var view struct {
		Services []struct {
			Shadow struct{ Compared, Different, Skipped, Errors int }
		}
	}
	if err := json.Unmarshal(text, &view); err != nil || len(view.Services) != 1 {
		return "", errors.Join(fmt.Errorf("unexpected services: %s", text), err)
	}
	s := view.Services[0].Shadow
	if s.Compared == 0 || s.Different > 0 || s.Errors > 0 {
		return "", fmt.Errorf("the shadow has not matched the active code: %+v", s)
	}
	return fmt.Sprintf("The shadow compared %s turns and skipped %s", count(s.Compared), count(s.Skipped)), nil
}

// clientSide is the Go client with built-in counters. Sides with the same number of nodes share them.
func clientSide(name string, nodes int, config goclient.Config) *side {
	return &side{name: name, ack: droverAck, start: func(b *testbed, r *runner) (err error) {
		if r.nodes, err = b.cluster(fmt.Sprint(nodes, " nodes"), nodes, builtInKeys); err != nil {
			return err
		}
		config := config
		for _, d := range r.nodes.nodes {
			config.Addresses = append(config.Addresses, d.http)
		}
		c, err := goclient.New(config)
		if err != nil {
			return err
		}
		b.closers = append(b.closers, c.Close)
		ids := make([]string, r.first+spread)
		for i := range ids {
			ids[i] = counterID(i)
		}
		add := json.RawMessage(addMessage)
		r.add = func(_, counter int) error { // like the other sides, it does not decode the new value
			return c.Call(context.Background(), "counter", ids[counter], add, nil)
		}
		r.read = func(counter int) (int64, error) {
			var reply struct{ Value int64 }
			err := c.Call(context.Background(), "counter", ids[counter], json.RawMessage(getMessage), &reply)
			return reply.Value, err
		}
		return nil
	}}
}
