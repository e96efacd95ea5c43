package durable

import (
	"fmt"
	"maps"

	"github.com/droverhq/drover/sharding"
)

// Whoever reaches a node can send any entity any message, also over HTTP. An entity has to believe some of its
// commands, such as the one that says that it was paid. So each command has a least cause, and is refused without it.

// cause is why a command comes to an entity. A later one is more to be believed.
type cause uint8

const (
	bySender cause = iota // somebody has sent it
	byAlarm               // the entity itself has set an alarm
	byAnswer              // the entity itself has sent or started something, and this is the answer
)

// Internal is On for a command that only the entity itself may cause: by an alarm (At), or as an answer. An example is
// one that gives up an order after an hour. It is refused if anybody else sends it.
func Internal[S, M, R any](c Command[S, M, R], do func(s *S, t *Turn, m M) (R, error)) Part[S] {
	return func(k *kindOf[S]) error {
		h := handler{least: least[M](byAlarm), direct: &directChanges{}, do: typed(do)}
		return named("the command", k.kind.commands, c.Name, h)
	}
}

// least gives the least cause of a command with an M. One that takes a Result needs an answer.
func least[M any](otherwise cause) cause {
	var m M
	if _, is := any(m).(interface{ isResult(M) }); is {
		return byAnswer
	}
	return otherwise
}

// isResult has only a Result[R] be one, and no type that has it as a part.
func (Result[R]) isResult(Result[R]) {}

// allows says why a command may not come by a cause.
func (k *kind) allows(name string, by cause) error {
	least := k.commands[name].least
	if by >= least {
		return nil
	}
	from := "by an alarm or as an answer"
	if least == byAnswer {
		from = "as the answer to something that it has sent or started"
	}
	return fmt.Errorf("%w: %s %q, %s: others may send %s", sharding.ErrBadMessage, forbiddenText, name, from, k.open())
}

// forbiddenText must not change: it tells a sender without batches that no later release will accept the command.
const forbiddenText = "only the entity itself can cause the command"

// open lists the commands that anybody may send.
func (k *kind) open() string {
	all := maps.Clone(k.commands)
	maps.DeleteFunc(all, func(_ string, h handler) bool { return h.least > bySender })
	return names(all)
}

// canSend says why the kind could not do an effect, or take the answer to what is sent.
func (k *kind) canSend(s *sending) error {
	if s.Effect == "" {
		if err := checkReceiver(s.Type, s.ID, len(s.Payload)); err != nil {
			return err
		}
	} else if k.effects[s.Effect] == nil {
		return fmt.Errorf("the kind %s has no effect %q: add durable.Outside", k.name, s.Effect)
	}
	if s.Then != "" && k.commands[s.Then].least != byAnswer {
		return fmt.Errorf("the kind %s has no command %q that takes an answer: add durable.On", k.name, s.Then)
	}
	return nil
}

// checkReceiver refuses a message that could never be delivered.
func checkReceiver(t sharding.TypeName, id string, size int) error {
	switch err := sharding.CheckEntityID(id); {
	case t == "":
		return &refusalError{Code: codeBadMessage, Text: "the receiver has no type: make the Ref with Type.Ref"}
	case err != nil:
		return &refusalError{Code: codeBadMessage, Text: fmt.Sprintf("the receiver of type %s is invalid: %v", t, err)}
	case size > maxSend:
		return &refusalError{Code: "too-large", Text: fmt.Sprintf("the message to %s/%s has %d bytes, and a Send can have "+
			"%d: send less at a time", t, id, size, maxSend)}
	}
	return nil
}

// canRing says why the kind could not do the command of an alarm.
func (k *kind) canRing(name string) error {
	h, there := k.commands[name]
	switch {
	case !there:
		return fmt.Errorf("the kind %s has no command %q for an alarm: add durable.Internal", k.name, name)
	case h.least > byAlarm:
		return fmt.Errorf("the command %q takes an answer, so an alarm cannot run it: use another command", name)
	}
	return nil
}
