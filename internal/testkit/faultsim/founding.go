package faultsim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/droverhq/drover/internal/cluster/bootstrap"
	"github.com/droverhq/drover/sharding"
)

// FoundingOptions choose a run of coordinators that found a cluster. What is zero is drawn from the seed.
type FoundingOptions struct {
	Seed      uint64
	Expect    int // what each of them is told
	Servers   int // how many there are in all; fewer than twice Expect is what the founding is made for
	Mutations bootstrap.Mutations
	// Calm leaves out every fault that CrashAt and LateAt do not name.
	Calm bool
	// CrashAt is the number of the command, counted over all servers from 1, in whose place its server crashes; it
	// comes back 10 s later.
	CrashAt int
	// LateAt is the number of the command with which one more coordinator starts.
	LateAt int
}

// FoundingResult is what came of a run.
type FoundingResult struct {
	Violation string // empty: none
	Commands  int
	Wiped     int // servers that came back without their disk
	Founded   bootstrap.Founding
}

// Times of a run, virtual.
const (
	foundingTick  = 100 * time.Millisecond
	foundingCalm  = 30 * time.Second // no faults from here on
	foundingEnd   = 60 * time.Second
	foundingMeet  = 4 * time.Second // the latest at which gossip has told one of another, once both run
	foundingAgain = 10 * time.Second
)

// foundingWorld is the coordinators with what lies between them. Each runs the real machine.
type foundingWorld struct {
	o       FoundingOptions
	rng     *rand.Rand
	now     int64
	events  queue
	servers []*founder
	ids     uint64
	weather foundingWeather
	result  FoundingResult
}

// foundingWeather says how often of a hundred times something goes wrong in a run, and how long it takes at most.
type foundingWeather struct {
	lost, late, crash, blind int
	delay, away              time.Duration
}

// founder is one coordinator: its disk outlives its processes.
type founder struct {
	w       *foundingWorld
	name    sharding.NodeID
	server  sharding.Incarnation
	saved   bootstrap.State
	cluster sharding.Incarnation // on disk as well
	process int                  // counts up; odd: it runs
	machine *bootstrap.Machine
	view    []bootstrap.Seen // by the number of the server; without a name: not met yet
	haste   int64            // how much too fast its clock runs, before all is calm: time decides nothing
	clock   sharding.Instant
	looked  int64 // when the clock was read last
}

func (f *founder) runs() bool { return f.process%2 == 1 }

// RunFounding plays one founding. Gossip lists converge late and err; messages are lost, late and doubled; servers
// crash between any two commands, come back with what was saved, and at times with an empty disk. However it goes
// there is one cluster; and once all is calm everybody belongs to it.
func RunFounding(o FoundingOptions) FoundingResult {
	w := &foundingWorld{o: o, rng: rand.New(rand.NewPCG(o.Seed, 12))}
	if w.o.Expect == 0 {
		w.o.Expect = 1 + w.rng.IntN(4)
	}
	if w.o.Servers == 0 {
		w.o.Servers = w.o.Expect + w.rng.IntN(w.o.Expect)
	}
	w.weather = foundingWeather{
		lost:  w.rng.IntN(30),
		late:  w.rng.IntN(80),
		crash: w.rng.IntN(15),
		blind: w.rng.IntN(20),
		delay: time.Second << w.rng.IntN(4),
		away:  100 * time.Millisecond << w.rng.IntN(7),
	}
	for i := range w.o.Servers {
		f := &founder{
			w:      w,
			name:   sharding.NodeID(rune('a' + i)),
			server: w.id(),
			view:   make([]bootstrap.Seen, w.o.Servers),
			haste:  1,
		}
		if !w.o.Calm {
			f.haste += w.rng.Int64N(20)
		}
		w.servers = append(w.servers, f)
		switch {
		case w.o.LateAt > 0 && i == 0: // the first by name, who would go first
			w.after(foundingCalm, func() {
				if f.process == 0 { // there were fewer commands
					f.start()
				}
			})
		case w.o.Calm:
			w.after(0, f.start)
		default:
			w.after(time.Duration(w.rng.Int64N(int64(5*time.Second))), f.start)
		}
	}
	for len(w.events.heap) > 0 && w.result.Violation == "" {
		e := w.events.pop()
		if w.now = e.at; w.now > int64(foundingEnd) {
			break
		}
		e.do()
	}
	for _, f := range w.servers {
		if f.cluster.IsZero() && w.result.Violation == "" {
			w.result.Violation = fmt.Sprintf("server %s belongs to no cluster in the end: it waits for %+v",
				f.name, f.machine.Obstacle())
		}
	}
	return w.result
}

func (w *foundingWorld) after(d time.Duration, do func()) {
	w.events.push(event{at: w.now + int64(d), do: do})
}

// id makes UUIDs that are the same in each run of a seed, in an order that is not that of their making.
func (w *foundingWorld) id() (id sharding.Incarnation) {
	w.ids++
	id[0], id[1], id[14], id[15] = byte(w.rng.Uint32()), 1, byte(w.ids>>8), byte(w.ids)
	return id
}

func (w *foundingWorld) goesWrong(percent int) bool {
	return !w.o.Calm && w.now < int64(foundingCalm) && w.rng.IntN(100) < percent
}

func (f *founder) start() {
	w := f.w
	if f.runs() {
		return
	}
	f.process++
	clear(f.view)
	f.machine = bootstrap.New(bootstrap.Config{
		Self:      bootstrap.Voter{Server: f.server, Name: f.name, Address: string(f.name)},
		Expect:    w.o.Expect,
		NewID:     w.id,
		Mutations: w.o.Mutations,
	}, f.saved, f.cluster)
	f.tick(f.process)
	for i := range w.servers {
		w.meet(f, w.servers[i])
		w.meet(w.servers[i], f)
	}
}

func (f *founder) tick(process int) {
	if f.process != process {
		return
	}
	f.step(bootstrap.Ticked{})
	f.w.after(foundingTick+time.Duration(f.w.rng.Int64N(int64(foundingTick))), func() { f.tick(process) })
}

// meet lets gossip tell a of b, after a while of its own for each pair, and then again and again how b is.
func (w *foundingWorld) meet(a, b *founder) {
	if a == b || !a.runs() || !b.runs() {
		return
	}
	process := a.process
	var look func()
	look = func() {
		if a.process != process {
			return
		}
		up := b.runs()
		if w.goesWrong(w.weather.blind) {
			up = false
		}
		a.view[w.index(b)] = bootstrap.Seen{
			Server:  b.server,
			Name:    b.name,
			Up:      up,
			Cluster: b.cluster,
			Expect:  w.o.Expect,
		}
		var others []bootstrap.Seen
		for _, o := range a.view {
			if o.Name != "" {
				others = append(others, o)
			}
		}
		a.step(bootstrap.Saw{Others: others})
		w.after(time.Second+time.Duration(w.rng.Int64N(int64(2*time.Second))), look)
	}
	if a.view[w.index(b)].Name == "" {
		w.after(time.Duration(w.rng.Int64N(int64(foundingMeet))), look)
	}
}

func (w *foundingWorld) index(f *founder) int { return int(f.name[0] - 'a') }

func (f *founder) step(ev bootstrap.Event) {
	w := f.w
	process := f.process
	for _, c := range f.machine.Step(f.time(), ev) {
		w.result.Commands++
		if w.result.Commands == w.o.LateAt {
			w.after(0, w.servers[0].start)
		}
		if w.result.Commands == w.o.CrashAt || w.goesWrong(w.weather.crash) {
			f.crash()
		}
		if f.process != process {
			return
		}
		f.do(c)
	}
}

func (f *founder) time() sharding.Instant {
	passed := f.w.now - f.looked
	if f.w.now < int64(foundingCalm) {
		passed *= f.haste
	}
	f.clock += sharding.Instant(passed)
	f.looked = f.w.now
	return f.clock
}

func (f *founder) do(c bootstrap.Command) {
	w := f.w
	switch c := c.(type) {
	case bootstrap.Save:
		f.saved = c.State
	case bootstrap.Send:
		for _, to := range w.servers {
			if to.server == c.To {
				w.deliver(to, c.Message)
			}
		}
	case bootstrap.Found:
		if first := w.result.Founded; !first.Cluster.IsZero() && first.Cluster != c.Founding.Cluster {
			w.result.Violation = fmt.Sprintf("two clusters: %+v and, by server %s, %+v", first, f.name, c.Founding)
		}
		w.result.Founded, f.cluster = c.Founding, c.Founding.Cluster
	case bootstrap.Join:
		f.cluster = c.Cluster
	}
}

func (w *foundingWorld) deliver(to *founder, msg bootstrap.Message) {
	copies := 1
	if w.goesWrong(w.weather.lost) {
		copies = 2 * w.rng.IntN(2)
	}
	for range copies {
		delay := time.Duration(w.rng.Int64N(int64(20 * time.Millisecond)))
		if w.goesWrong(w.weather.late) {
			delay += time.Duration(w.rng.Int64N(int64(w.weather.delay)))
		}
		server := to.server
		w.after(delay, func() {
			if to.runs() && to.server == server {
				to.step(bootstrap.Received{Message: msg})
			}
		})
	}
}

// crash ends the process. It comes back with what was saved; at times the disk is another, and then so is the server.
func (f *founder) crash() {
	w := f.w
	f.process++
	away := foundingAgain
	if !w.o.Calm {
		away = time.Duration(w.rng.Int64N(int64(w.weather.away)))
		if w.rng.IntN(10) == 0 && w.o.Servers+w.result.Wiped+1 < 2*w.o.Expect { // counted, it is one more coordinator
			w.result.Wiped++
			f.server, f.saved, f.cluster = w.id(), bootstrap.State{}, sharding.Incarnation{}
		}
	}
	w.after(away, f.start)
}
