package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"runtime/pprof"
	"time"

	"github.com/droverhq/drover/internal/base/sys"
)

// Everything that is compared runs in processes of its own, so that no side pays for the other's garbage or timers.
// Such a process is this program again: "bench as ROLE". It reads its settings from standard input, then one request
// after the other, and answers each on standard output. It ends when standard input does, so none outlives the
// comparison.

// settings are what a role needs to start.
type settings struct {
	Config   string `json:",omitempty"` // path of a node.toml
	Counters bool   `json:",omitempty"` // messages go to the node's counters, and not to its scales
	Address  string `json:",omitempty"` // of the process that has the entities
}

// request is one thing to do. The answer always tells the processor time that the process has taken since its start.
type request struct {
	Load    *load  `json:",omitempty"` // send messages
	Profile string `json:",omitempty"` // begin a CPU profile, to be written to this file
	Written bool   `json:",omitempty"` // end the profile
	Look    bool   `json:",omitempty"` // do nothing, not even collect garbage
}

type answer struct {
	Error   string `json:",omitempty"`
	Address string `json:",omitempty"` // where the process is reached, in the first answer
	Figure  figure
	CPU     time.Duration
	Heap    uint64 // bytes in use; after a request for nothing else there is no garbage among them
}

// role is what a process does: it gives what messages go to, where others reach it, and how it ends.
type role func(settings) (to target, address string, stop func() error, err error)

var roles = map[string]role{
	"drover":          startDrover,
	"remote":          startRemote,
	"virtual":         startVirtual,
	"plain server":    startPlainServer,
	"client":          startClient,
	"disk":            startDisk,
	"redis":           startRedis,
	"redis callers":   startRedisCallers,
	"redis pipeline":  startRedisPipeline,
	"postgres":        startPostgres,
	"postgres client": startPostgresClient,
}

// serve is the life of a process that has a role.
func serve(name string, in io.Reader, out io.Writer) error {
	start, ok := roles[name]
	if !ok {
		return fmt.Errorf("there is no role %q", name)
	}
	requests, answers := json.NewDecoder(in), json.NewEncoder(out)
	var s settings
	if err := requests.Decode(&s); err != nil {
		return err
	}
	to, address, stop, err := start(s)
	if err != nil {
		return errors.Join(err, answers.Encode(answer{Error: err.Error()}))
	}
	if err := answers.Encode(answer{Address: address}); err != nil {
		return err
	}
	var profile *os.File
	for {
		var r request
		if err := requests.Decode(&r); errors.Is(err, io.EOF) {
			return stop()
		} else if err != nil {
			return err
		}
		var a answer
		switch {
		case r.Load != nil:
			if c, overHTTP := to.(*client); overHTTP {
				err = c.reconnect(r.Load.Callers)
			}
			if err == nil {
				a.Figure, err = r.Load.run(to)
			}
		case r.Profile != "":
			if profile, err = os.Create(r.Profile); err == nil {
				err = pprof.StartCPUProfile(profile)
			}
		case r.Written:
			pprof.StopCPUProfile()
			err = profile.Close()
		case !r.Look:
			runtime.GC() // what was left by an earlier turn is not this one's
		}
		if err != nil {
			a.Error = err.Error()
		}
		a.CPU = sys.ProcessorTime()
		a.Heap = heapInUse()
		if err := answers.Encode(a); err != nil {
			return err
		}
	}
}

func heapInUse() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// process is another process as the one that compares sees it.
type process struct {
	role     string
	address  string
	cmd      *exec.Cmd
	stdin    io.Closer
	requests *json.Encoder
	answers  *json.Decoder
}

func launch(role string, s settings) (*process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p := &process{role: role, cmd: exec.Command(self, "as", role)} //nolint:noctx // it ends with its standard input
	p.cmd.Stderr = os.Stderr
	in, err := p.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	p.stdin, p.requests, p.answers = in, json.NewEncoder(in), json.NewDecoder(out)
	a, err := p.exchange(s)
	if err != nil {
		return nil, errors.Join(err, p.end())
	}
	p.address = a.Address
	return p, nil
}

func (p *process) do(r request) (answer, error) { return p.exchange(r) }

func (p *process) exchange(what any) (a answer, err error) {
	if err = p.requests.Encode(what); err == nil {
		err = p.answers.Decode(&a)
	}
	if err == nil && a.Error != "" {
		err = errors.New(a.Error)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", p.role, err)
	}
	return a, err
}

func (p *process) end() error {
	if err := errors.Join(p.stdin.Close(), p.cmd.Wait()); err != nil {
		return fmt.Errorf("%s: %w", p.role, err)
	}
	return nil
}
