package splitter

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/protocol"
)

// The tells that a child inherits have their parent's sequence numbers, so a handoff cannot forward them, and a split
// keeps them few. Before the pause, each departing entity with waiting tells must start as many messages within
// backlogWindow as it still has queued. An entity under steady load does so even if its mailbox is never empty.

const (
	backlogWindow = 2 * time.Second
	backlogPoll   = 10 * time.Millisecond
	pausePoll     = time.Millisecond
	// burstSize is the number of queued messages above which a paused entity resumes, and is measured again.
	burstSize = 64
	// maxBursts bounds such retries, because a busy entity collects that many messages during every pause.
	maxBursts = 2
)

// Entity is a departing entity that is in memory.
type Entity interface {
	ID() string
	// Queue returns the number of messages that have not started, or 0 if none is a tell. started wraps around.
	Queue() (queued int, started uint32)
	// Handling reports whether it is handling a message.
	Handling() bool
	// RunIfAwaited exempts a paused entity until the next Entities.All, if another entity waits for its reply. That
	// one may be departing too, and could otherwise never pause.
	RunIfAwaited()
}

// pause reports whether a moment has come at which no departing entity handles a message. It first waits for their
// backlogs, and for backups that read them from the parent.
func (a *Attempt) pause(timeout time.Duration) bool {
	if a.awaitBacklogs() != nil {
		return false
	}
	for !a.beginPause() {
		if wait.For(a.ctx, Tick/5) != nil {
			return false
		}
	}
	for until := time.Now().Add(timeout); time.Now().Before(until); {
		all := a.cfg.Entities.All()
		if !slices.ContainsFunc(all, Entity.Handling) {
			return !a.retriesAfterBurst(all)
		}
		for _, e := range all {
			e.RunIfAwaited()
		}
		if wait.For(a.ctx, pausePoll) != nil {
			return false
		}
	}
	all := a.cfg.Entities.All()
	switch i := slices.IndexFunc(all, Entity.Handling); {
	case i < 0:
	case sample(all[i]).queued > 1: // a service gets many messages in one call
		a.reportBacklog(all[i])
	default:
		a.reportDelay(fmt.Sprintf("the handler of entity %.100q is slow", all[i].ID()))
		a.cfg.Warn("a slow handler delays a split", "entity", all[i].ID(), "waited", timeout)
	}
	return false
}

// beginPause holds a.mu, so that no pause begins after the step that has ended the attempt.
func (a *Attempt) beginPause() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	began := a.ctx.Err() == nil && a.cfg.Entities.Pause()
	if began {
		a.frozenAt = a.cfg.Now()
		a.frozen.Store(true)
	}
	return began
}

// queueSample is the state of an entity's queue at one moment.
type queueSample struct {
	entity  Entity
	queued  int
	started uint32
}

func sample(e Entity) queueSample {
	queued, started := e.Queue()
	return queueSample{e, queued, started}
}

// keepsUp reports whether the entity has started about as many messages since the sample as it has queued now.
func (s queueSample) keepsUp() bool {
	queued, started := s.entity.Queue()
	return queued <= int(started-s.started)+1
}

// awaitBacklogs returns once no departing entity has a backlog of tells, or the attempt has ended.
func (a *Attempt) awaitBacklogs() error {
	for {
		var behind []queueSample
		for _, e := range a.cfg.Entities.All() {
			if s := sample(e); s.queued > 1 {
				behind = append(behind, s)
			}
		}
		for until := time.Now().Add(backlogWindow); len(behind) > 0 && time.Now().Before(until); {
			if err := wait.For(a.ctx, backlogPoll); err != nil {
				return err
			}
			behind = slices.DeleteFunc(behind, queueSample.keepsUp)
		}
		if len(behind) == 0 {
			return nil
		}
		a.bursts = 0
		a.backlogged.Store(true)
		a.reportBacklog(slices.MaxFunc(behind, func(x, y queueSample) int { return x.queued - y.queued }).entity)
	}
}

// retriesAfterBurst reports whether a pause should end, because tells have piled up since awaitBacklogs.
func (a *Attempt) retriesAfterBurst(all []Entity) bool {
	hasBurst := func(e Entity) bool { return sample(e).queued > burstSize }
	if a.bursts == maxBursts || !slices.ContainsFunc(all, hasBurst) {
		return false
	}
	a.bursts++
	return true
}

func (a *Attempt) reportBacklog(e Entity) {
	queued, _ := e.Queue()
	a.reportDelay(fmt.Sprintf("entity %.100q has a backlog of %d messages", e.ID(), queued))
	a.cfg.Warn("a backlog of tells delays a split", "entity", e.ID(), "messages", queued)
}

// reportDelay tells the leader why the split waits. SplitFilling is the state in which it copies rows.
func (a *Attempt) reportDelay(why string) {
	s := a.cfg.Split
	a.cfg.Advance(protocol.SplitStep{Child: s.Child.ID, Epoch: s.Epoch, To: protocol.SplitFilling, Why: why})
}
