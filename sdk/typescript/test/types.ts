// Checked by tsc and never run: what the compiler infers from a definition, and what it refuses.

import { type Answer, Client, collection, defineService, type Schema, validated } from "../src/index.ts";
import { TestKit } from "../src/testing.ts";

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<Actual>(value: Actual): {
  is<Want>(...proof: Same<Actual, Want> extends true ? [] : [never]): void;
};
declare const date: Schema<string, Date>;

export const order = defineService({
  name: "order",
  version: 2,
  state: () => ({ cents: 0 }),
  upgrade: (old: { euros: number }) => ({ cents: old.euros * 100 }),
  commands: {
    place(turn, cents: number) {
      typeOf(turn.state).is<{ cents: number }>();
      turn.setAlarm("remind", turn.now);
      turn.effect("charge", cents, { answer: "paid" });
      // @ts-expect-error: no such alarm
      turn.setAlarm("remnid", turn.now);
      // @ts-expect-error: no such effect
      turn.effect("refund");
      // @ts-expect-error: no such answer
      turn.send("stock", "tea", "reserve", 1, { answer: "reserved" });
      return { total: turn.state.cents };
    },
    deliver: validated(date, (turn, day) => {
      typeOf(turn.state).is<{ cents: number }>();
      typeOf(day).is<Date>();
      turn.setAlarm("remind", day.getTime());
    }),
    untyped: (_turn, message) => typeOf(message).is<unknown>(),
    cancel: (turn) => turn.delete(),
  },
  reads: {
    total(turn) {
      // @ts-expect-error: a read changes nothing
      turn.state.cents = 0;
      return turn.state.cents;
    },
    above: validated(Number, (turn, cents) => turn.state.cents > cents),
  },
  alarms: { remind: (turn) => turn.setAlarm("remind", turn.now + turn.state.cents) },
  answers: {
    paid(turn, answer: Answer<number>) {
      if (!answer.refused) turn.state.cents -= answer.value;
    },
  },
  effects: { charge: async (cents: number, { key }) => cents + key.length },
});

const entity = new TestKit([order]).entity(order, "o-7");
typeOf(await entity.ask("place", 1)).is<{ total: number }>();
typeOf(await entity.ask("deliver", "2030-01-01")).is<null>();
typeOf(await entity.ask("cancel")).is<null>();
typeOf(await entity.ask("total")).is<number>();
typeOf(await entity.ask("above", 1)).is<boolean>();
typeOf(entity.state).is<{ cents: number } | undefined>();
// @ts-expect-error: the message is missing
entity.ask("place");
// @ts-expect-error: the message has the wrong type
entity.ask("place", "1");
// @ts-expect-error: an alarm is not a command
entity.ask("remind");

// @ts-expect-error: a turn is synchronous
defineService({ name: "a", state: () => 0, commands: { wait: async () => 1 } });
// @ts-expect-error: the result is not the state
defineService({ name: "a", state: () => ({ cents: 0 }), upgrade: () => ({ euros: 0 }), commands: {} });

const client = new Client({ addresses: "127.0.0.1:8080" });
const remote = client.entity<typeof order>("order", "o-7");
typeOf(await remote.ask("place", 1, { key: "k" })).is<{ total: number }>();
for await (const total of remote.watch("total")) typeOf(total).is<number>();
// @ts-expect-error: only a read can be watched
remote.watch("cancel");
typeOf(await client.entity("counter", "a").ask("add", 1)).is<unknown>();

const board = defineService({
  name: "board",
  state: () => ({ moves: 0 }),
  collections: { cards: collection<{ column: string }>() },
  migrate: (state, turn) => turn.cards.set("a", { column: String(state.moves) }),
  commands: {
    move(turn, id: string) {
      // @ts-expect-error: not a card
      turn.cards.set(id, 1);
      // @ts-expect-error: no such collection
      turn.lists.count();
      return turn.cards.get(id);
    },
    find: validated(String, (turn, id) => turn.cards.get(id)?.column ?? turn.state.moves),
  },
  reads: {
    // @ts-expect-error: a read changes nothing
    drop: (turn) => void turn.cards.delete("a"),
    has: validated(String, (turn, id) => turn.cards.get(id) !== undefined),
  },
  alarms: { expire: (turn) => turn.cards.delete("a") },
});
const team = new TestKit(board).entity(board, "a");
typeOf(await team.ask("move", "a")).is<{ column: string } | null>();
typeOf(await team.ask("find", "a")).is<string | number>();
typeOf(team.entries("cards")).is<Map<string, { column: string }>>();

// Without `migrate` or an alarm, nothing but `validated` uses the type of the turn.
const ticket = defineService({
  name: "ticket",
  state: () => ({ open: true }),
  collections: { comments: collection<string>() },
  commands: {
    comment: validated(String, (turn, text) => {
      // @ts-expect-error: not a string
      turn.comments.set("1", 1);
      turn.comments.set("1", text);
      return turn.state.open;
    }),
  },
  reads: { text: validated(String, (turn, key) => turn.comments.get(key) ?? "") },
});
const desk = new TestKit(ticket).entity(ticket, "a");
typeOf(await desk.ask("comment", "a")).is<boolean>();
typeOf(await desk.ask("text", "a")).is<string>();

defineService({
  name: "ticket",
  state: () => ({ open: true }),
  collections: { comments: collection<string>() },
  commands: {
    count: (turn) => turn.comments.count(),
    drop: validated(String, (turn, key) => turn.comments.delete(key)),
    notify: validated(String, (turn, key) => turn.effect("mail", turn.comments.get(key))),
  },
  effects: { mail: async (text: string) => text },
});
