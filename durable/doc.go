// Package durable defines entities whose state survives restarts, moves between nodes and crashes.
//
// An entity's state is a plain Go type, and a [Command] reads or changes it. Each entity runs one command at a time.
// There is no call to save: a command's changes are committed before its reply is sent.
//
//	type Cart struct{ Items map[string]int }
//
//	var Add = durable.Command[Cart, string, int]{Name: "add"}
//
//	func add(c *Cart, t *durable.Turn, sku string) (int, error) {
//		if c.Items == nil {
//			c.Items = map[string]int{}
//		}
//		c.Items[sku]++
//		return len(c.Items), nil
//	}
//
//	kind := durable.New("cart", durable.Options[Cart]{}, durable.On(Add, add))
//
// If a command returns an error or panics, its changes are rolled back and nothing is sent. [Keep] makes an exception.
//
// A command can also start work, which is committed together with the state:
//
//   - [Command.Send] sends a command to another entity.
//   - [Command.At] sets an alarm.
//   - [Effect.Start] calls an outside system, with retries.
//   - [Turn.Append] adds an entry to the entity's log.
//
// Data that grows belongs in a [Collection], whose entries are read and written one by one.
//
// To host a kind, pass it to [github.com/droverhq/drover/node.New], and name it as the entity of a type in node.toml.
// The type's persistence says where the state is stored. [github.com/droverhq/drover/durable/service] serves a kind to
// the stock binary instead, and [github.com/droverhq/drover/durable/durabletest] runs it in tests.
package durable
