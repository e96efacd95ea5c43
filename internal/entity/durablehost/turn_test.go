package durablehost

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// world is all that a host needs from outside: a store that commits on demand, a mailbox, and a system. The embedded
// interfaces are nil, and stand for the methods that no test reaches.
type world struct {
	journal.Store
	sharding.System
	Mailbox

	shard     *Shard
	notify    func(journal.Position, error)
	committed journal.Position
	refuse    error // of appends
	tells     []string
	wakes     chan struct{}
}

type manualLog struct {
	journal.Log
	w *world
}

func (w *world) Open(
	ctx context.Context, p journal.Place, e sharding.Epoch, notify func(journal.Position, error),
) (journal.Log, error) {
	log, err := w.Store.Open(ctx, p, e, func(journal.Position, error) {})
	w.notify = notify
	return manualLog{log, w}, err
}

func (l manualLog) Durable() journal.Position { return l.w.committed }

func (l manualLog) Append(rows []journal.Row) (journal.Position, error) {
	if l.w.refuse != nil {
		return 0, l.w.refuse
	}
	return l.Log.Append(rows)
}

func (w *world) commit(at journal.Position) {
	w.committed = at
	w.notify(at, nil)
}

func (w *world) ID() string                          { return "e" }
func (w *world) Wake()                               { w.wakes <- struct{}{} }
func (w *world) BeginLoad() (loaded, release func()) { return func() {}, nil }

func (w *world) TellEntity(_ sharding.TypeName, _ string, payload []byte) error {
	w.tells = append(w.tells, string(payload))
	return nil
}

type logOwner struct{ shardlog.Owner }

func (logOwner) Leaving() bool          { return false }
func (logOwner) Ended() bool            { return false }
func (logOwner) Serves(string) bool     { return true }
func (logOwner) Opened()                {}
func (logOwner) Appended([]journal.Row) {}
func (logOwner) Failed()                {}

func (logOwner) Reply(sharding.Member, protocol.Reply) {}

type message struct{ Message }

func (message) Trace() *Trace { return nil }
func (message) Err() error    { return nil }

// text appends each message to its state, and tells another entity the result. "?" only reads, and "!" starts an effect
// whose result is appended.
type text struct {
	keeper.Keeper
	state string
}

func (k *text) Due() (time.Time, bool) { return time.Time{}, false }

func (*text) AlarmDue(time.Time) bool { return false }
func (*text) Unreadable() error       { return nil }
func (*text) Expires() int64          { return 0 }
func (*text) HasTask() bool           { return false }
func (*text) Stuck() int              { return 0 }
func (*text) Size() int               { return 0 }

func (k *text) Load(_ sharding.Context, host keeper.Host) error {
	rows, err := host.Rows(nil, 0)
	if len(rows) > 0 {
		k.state = string(rows[0].Value)
	}
	return err
}

func (k *text) Handle(in sharding.Incoming) (out sharding.Outcome) {
	switch {
	case in.Ended != nil:
		k.state += string(in.Ended.Reply)
	case in.Payload == nil || string(in.Payload) == "?":
		return sharding.Outcome{Reply: []byte(k.state)}
	case string(in.Payload) == "!":
		do := func(context.Context, sharding.System) ([]byte, error) { return []byte("done"), nil }
		out.Start = []sharding.Start{{Number: 1, Effect: "effect", Do: do}}
	default:
		k.state += string(in.Payload)
	}
	out.Reply = []byte(k.state)
	out.Rows = []sharding.Row{{Key: []byte("s"), Value: out.Reply}}
	out.Tells = []sharding.Tell{{Payload: out.Reply}}
	return out
}

func newWorld(t *testing.T) (*world, *Host) {
	w := &world{Store: journal.NewMemory(), wakes: make(chan struct{}, 1)}
	logs := &shardlog.Config{Type: "t", Wall: time.Now, Layout: func() *layout.Layout { return nil }}
	newKeeper := func() sharding.Keeper { return &text{} }
	w.shard = &Shard{
		Type: NewType(Config{Name: "t", NewKeeper: newKeeper, System: w, Wall: time.Now}),
		Log:  shardlog.New(t.Context(), logs, w, 0, 1, logOwner{}), Status: logOwner{}, Context: t.Context(),
	}
	t.Cleanup(w.shard.Log.Close)
	return w, New(w.shard, w)
}

// ask runs a turn. The result is empty until the reply is released.
func ask(t *testing.T, h *Host, payload string) *string {
	reply, err := h.Receive(message{}, []byte(payload))
	require.NoError(t, err)
	released := new(string)
	h.AfterCommit(func(lost error) {
		*released = string(reply)
		if lost != nil {
			*released = "unknown"
		}
	})
	return released
}

func TestOutputsWaitForAllThatTheirTurnHasSeen(t *testing.T) {
	w, h := newWorld(t)
	first, second, read := ask(t, h, "a"), ask(t, h, "b"), ask(t, h, "?")
	assert.Empty(t, *first)
	assert.Empty(t, w.tells)
	assert.True(t, h.Busy())

	w.commit(1)
	assert.Equal(t, []string{"a", "", ""}, []string{*first, *second, *read})
	assert.Equal(t, []string{"a"}, w.tells)

	w.commit(2)
	assert.Equal(t, []string{"ab", "ab"}, []string{*second, *read})
	assert.Equal(t, []string{"a", "ab"}, w.tells)
	assert.False(t, h.Busy())
}

func TestRefusedAppendUndoesTheTurn(t *testing.T) {
	w, h := newWorld(t)
	ask(t, h, "a")
	w.commit(1)
	w.refuse = journal.ErrUnavailable
	_, err := h.Receive(message{}, []byte("b"))
	assert.True(t, IsNotStarted(err))
	assert.Equal(t, "a", *ask(t, h, "?"))
	assert.Equal(t, []string{"a"}, w.tells)
}

func TestClosedLogReleasesNoUncommittedOutput(t *testing.T) {
	w, h := newWorld(t)
	reply := ask(t, h, "a")
	w.shard.Log.Close()
	assert.Equal(t, "unknown", *reply)
	assert.Empty(t, w.tells)
	_, err := h.Receive(message{}, []byte("b"))
	assert.True(t, IsNotStarted(err))
}

func TestStopRecordsWhatTheNextLoadWaitsFor(t *testing.T) {
	w, h := newWorld(t)
	ask(t, h, "a")
	h.Stop()
	assert.EqualValues(t, 1, w.shard.Log.Uncommitted("e"))
}

func TestEffectStartsAfterTheCommitAndReturnsAsATurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, h := newWorld(t)
		ask(t, h, "!")
		synctest.Wait()
		require.Empty(t, w.wakes)
		w.commit(1)
		<-w.wakes
		assert.True(t, h.Busy(), "it has not handled the result")
		h.Wake(message{}, 0)
		w.commit(2)
		assert.Equal(t, "done", *ask(t, h, "?"))
		assert.False(t, h.Busy())
	})
}
