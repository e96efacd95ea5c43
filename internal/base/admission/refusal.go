package admission

import (
	"errors"
	"strconv"
	"time"

	"github.com/droverhq/drover/internal/base/reason"
)

// Between nodes, a refusal is protocol.StatusUnavailable with reason.Overloaded. A reply without a reason is
// recognized by the beginning of its text.
const overloaded = "overloaded: "

// ErrExpired is the error of an ask whose deadline has passed in a queue.
var ErrExpired = reason.New(reason.Overloaded, overloaded+"the entity could not start the message in time")

// TypeRefusal returns the error of an ask whose entity would wait too long for its turn.
func TypeRefusal(wait time.Duration) error {
	wait = wait.Round(time.Millisecond)
	err := errors.New(overloaded + "the entities of this type on the owner's node wait for about " + wait.String())
	return &reason.Error{Err: err, Code: reason.Overloaded, Wait: wait}
}

// TenantRefusal returns the error of an ask that would wait too long behind others of its shard key or request.
func TenantRefusal(wait time.Duration) error {
	return reason.New(reason.Overloaded, overloaded+"the entities of this shard key or request wait for about "+
		wait.Round(time.Millisecond).String())
}

// EntityRefusal returns the error of an ask that would wait too long behind the other messages of its entity.
func EntityRefusal(wait time.Duration, backlog int) error {
	return reason.New(reason.Overloaded, overloaded+"the entity has a backlog of "+strconv.Itoa(backlog)+
		" messages, and a new one would wait for about "+wait.Round(time.Millisecond).String())
}
