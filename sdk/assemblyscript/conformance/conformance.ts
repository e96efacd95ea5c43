// The service of sdk/conformance/README.md. It also has `panic`, for the tests of traps.

import { Fields, Json, Kind, Service, serve, toJson } from "../drover";
import { Card, cards, items, runAll, upgradeCard } from "./entries";

export * from "../drover/exports";

class State {
  count: i64 = 0;
  notes: string[] = [];

  fields(f: Fields): void {
    this.count = f.optional("count", this.count);
    this.notes = f.optional("notes", this.notes);
  }
}

class StateV1 {
  n: i64 = 0;

  fields(f: Fields): void {
    this.n = f.field("n", this.n);
  }
}

const service = new Service<State>("conformance", "1", 2);
service.upgrade<StateV1>(1, (old) => {
  const state = new State();
  state.count = old.n;
  return state;
});
service.upgradeEntries<Card>(cards, upgradeCard);
service.migrate((state, turn) => {
  const notes = state.notes;
  while (notes.length > 0 && notes.at(-1).startsWith("move:")) items.set(turn, notes.pop().slice(5), toJson(true));
});
service.command<i64>("add", (state, n, turn) => {
  state.count += n;
  return turn.reply(state.count);
});
service.read<Json>("get", (state, _, turn) => turn.reply(state.count));
service.read<Json[]>("peek", (_, operations, turn) => runAll(turn, operations));
service.command<Json[]>("entries", (_, operations, turn) => runAll(turn, operations));
service.command<string>("note", (state, note, turn) => turn.reply(state.notes.push(note)));
service.command<Json>("info", (_state, _, turn) => {
  const info = Json.object().set("id", toJson(turn.id)).set("now", toJson(turn.now)).set("key", toJson(turn.key));
  return turn.reply(info.set("epoch", toJson(turn.epoch)).set("new", toJson(turn.isNew)));
});
service.command<Json>("stamp", (_state, _, turn) => turn.reply(turn.turnId));
service.command<Json>("refuse", (state, _, turn) => {
  state.count++;
  return turn.refuse("no", "refused");
});
service.command<Json>("keep", (state, _, turn) => {
  state.count++;
  return turn.refuse("no", "refused", true);
});
service.command<Json>("fail", (state, _, turn) => {
  state.count++;
  state.notes.push("lost");
  turn.tell("other", "lost", "add", 1);
  return turn.fail("boom");
});
service.command<i64>("arm", (_, at, turn) => {
  turn.setAlarm("ring", at, 7);
  return turn.done();
});
service.command<Json>("disarm", (_state, _, turn) => {
  turn.cancelAlarm("ring");
  return turn.done();
});
service.command<string>("send", (_, id, turn) => {
  turn.send("other", id, "add", 1, "sent");
  return turn.done();
});
service.command<string>("tell", (_, id, turn) => {
  turn.tell("other", id, "add", 1);
  return turn.done();
});
service.command<i64>("charge", (_, n, turn) => {
  turn.effect("charge", n, "sent");
  return turn.done();
});
service.command<Json>("plan", (_state, _, turn) => {
  turn.setAlarm("ring:7", 5, 7);
  turn.cancelAlarm("ring:8");
  turn.send("other", "b", "add", 1, "sent", toJson("s"));
  turn.cancelEffect("old");
  turn.effect("charge", 1, "sent", { id: "new", timeout: 2000, attempts: 3, context: toJson("e") });
  turn.effect("charge", 2, "sent", { retryDelay: 1500 });
  return turn.done();
});
service.command<Json>("delete", (_state, _, turn) => {
  turn.delete();
  return turn.done();
});
service.command<string>("post", (_, text, turn) => turn.reply(turn.append(text)));
service.command<Json>("unpost", (_state, _, turn) => {
  turn.append("lost");
  return turn.refuse("no", "refused");
});
service.command<u64>("trim", (_, position, turn) => {
  turn.trim(position);
  return turn.reply(turn.nextPosition);
});
service.command<i64>("recall", (_, after, turn) => {
  turn.effect("recall", 0, "sent", { logAfter: after });
  return turn.done();
});
service.command<i32>("panic", (state, i, turn) => turn.reply(state.notes[i]));
service.alarm<i64>("ring", (state, n, turn) => {
  state.count += n;
  return turn.done();
});
service.answer<i64>("sent", (state, answer, turn) => {
  if (turn.context.kind === Kind.String) state.notes.push(turn.context.text);
  const refused = answer.refused;
  if (refused) state.notes.push(refused.code);
  else state.count += answer.value;
  return turn.done();
});
serve(service);
