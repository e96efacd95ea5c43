package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// action is what a request asks for. The names travel between nodes.
type action string

const (
	doPrepare action = "prepare" // begin a cut of some shards under a new cursor
	doStep    action = "step"    // pause them; the second time, pin them
	doRead    action = "read"    // give the cut's next page
	doAbandon action = "abandon" // end the cursor
	doCheck   action = "check"   // refuse if the shard has state
	doSeal    action = "seal"
	doFill    action = "fill"
	doUnseal  action = "unseal"
	doRelease action = "release" // unseal, but refuse if the shard has been filled
)

// Request is what the owner of a shard is asked.
type Request struct {
	Do     action               `cbor:"0,keyasint"`
	Type   sharding.TypeName    `cbor:"1,keyasint"`
	Shard  sharding.ShardID     `cbor:"2,keyasint"`
	Cursor sharding.Incarnation `cbor:"3,keyasint,omitzero"`
	Rows   []Row                `cbor:"4,keyasint,omitempty"`
	Above  sharding.Epoch       `cbor:"5,keyasint,omitempty"` // only an owner with a higher epoch may do it
	Shards []ShardList          `cbor:"6,keyasint,omitempty"` // of doPrepare
	// Restore is the one that a step belongs to: see fence.go.
	Restore *protocol.Restore `cbor:"7,keyasint,omitempty"`
	// Held makes an owner refuse the step until it knows of the hold.
	Held bool `cbor:"8,keyasint,omitempty"`
}

// Acquire returns a handle to the log of a shard that this node serves.
type Acquire func(context.Context, journal.Place, shardlog.Purpose) (*shardlog.Handle, error)

// Owner answers requests about the shards of its node.
type Owner struct {
	acquire Acquire
	cursors cursors
	// restoring asks the leader for the latest restore. NewService sets it.
	restoring func(context.Context) (protocol.Restore, error)
	held      func() bool // likewise
}

// NewOwner makes an Owner, which has to be closed before the stores are.
func NewOwner(acquire Acquire) *Owner {
	return &Owner{acquire: acquire, cursors: cursors{open: map[sharding.Incarnation]*cursor{}}}
}

// Close ends all reading.
func (o *Owner) Close() { o.cursors.close() }

// Serve answers a request. Its error is problem.Conflict if it does not help to ask again.
func (o *Owner) Serve(ctx context.Context, r Request) (Page, error) {
	p := journal.Place{Type: r.Type, Shard: r.Shard}
	page, err := o.serve(ctx, p, r)
	switch {
	case err == nil:
		return page, nil
	case errors.Is(err, shardlog.ErrNotEmpty):
		return page, conflict(newCluster, "the cluster is not empty: %s has state", p)
	case errors.Is(err, shardlog.ErrSealed) && r.Do == doRead:
		return page, conflict("finish the restore with drover cluster restore", "%v", err)
	case errors.Is(err, shardlog.ErrUnsealed) || errors.Is(err, shardlog.ErrSealed) || errors.Is(err, errStaleStep):
		return page, conflict("run drover cluster restore again, and only one at a time", "%s: %v", p, err)
	case errors.Is(err, journal.ErrDamaged):
		return page, conflict("docs/operations/recovery.md says what a damaged store needs", "%v", err)
	}
	return page, &problem.Error{Kind: problem.Unavailable, Detail: err.Error()}
}

func (o *Owner) serve(ctx context.Context, p journal.Place, r Request) (Page, error) {
	switch r.Do {
	case doPrepare:
		err := o.cursors.begin(r.Cursor, func(ctx context.Context, give func(Page) error) error {
			return o.readCut(ctx, r.Shards, give)
		})
		if err != nil {
			return Page{}, err
		}
		return o.cursors.next(ctx, r.Cursor)
	case doStep:
		if _, err := o.cursors.next(ctx, r.Cursor); err != nil {
			return Page{}, err
		}
		return o.cursors.next(ctx, r.Cursor)
	case doRead:
		return o.cursors.next(ctx, r.Cursor)
	case doAbandon:
		o.cursors.end(r.Cursor)
		return Page{}, nil
	default:
		return Page{}, o.step(ctx, p, r)
	}
}

// step does one step of a restore.
func (o *Owner) step(ctx context.Context, p journal.Place, r Request) error {
	handle, err := o.acquire(ctx, p, shardlog.ForLog)
	if err != nil {
		return err
	}
	defer handle.Close()
	if handle.Epoch() <= r.Above {
		return errors.New("it has not got its new epoch yet")
	}
	if r.Held && !o.held() {
		return errors.New("its node has not learned of the hold yet")
	}
	if r.Restore != nil {
		o.fence(handle, r)
	}
	switch r.Do {
	case doCheck:
		return check(ctx, handle)
	case doSeal:
		return handle.Seal(ctx)
	case doFill:
		return handle.Fill(ctx, record(r.Rows))
	case doUnseal:
		return handle.Unseal(ctx)
	case doRelease:
		return handle.UnsealIfEmpty(ctx)
	default:
		return fmt.Errorf("its node does not know the step %q: it runs another release", r.Do)
	}
}
