// Runs a service in a test, without a node. run.mjs runs the compiled test.

import { isKey } from "./collection";
import { fromJson, toJson } from "./convert";
import { Json, Kind } from "./json";
import { Span } from "./order";
import { parseBytes } from "./reader";
import { Resumable, setResumable } from "./resume";
import { resume } from "./runner";
import { AnyService } from "./service";
import { Tables } from "./testentries";
import { Writer } from "./writer";

export { served } from "./service";

/** The time at which a test starts, in milliseconds since 1970. */
export const START: i64 = 1_800_000_000_000;

/** Aborts unless the value, written as JSON, is the given text. */
export function expect<T>(value: T, json: string): void {
  const got = toJson<T>(value).toString();
  if (got !== json) throw new Error(`got ${got}, want ${json}`);
}

/** One entity with its own clock. Every turn goes through JSON, as on a node. */
export class Entity {
  now: i64 = START;
  /** The stored state and its version, which is 0 if there is none. Set both to test an upgrade. */
  state: Json = Json.null();
  version: i32 = 0;
  /** Each alarm that is set, as `{"at","message"}`. */
  alarms: Map<string, Json> = new Map();
  /** The work of all committed turns. */
  sends: Json[] = [];
  tells: Json[] = [];
  effects: Json[] = [];
  cancelled: Json[] = [];
  /** The entries of the log, as `{"position","value"}`. */
  log: Json[] = [];
  private tables: Tables = new Tables();
  private next: u64 = 1;
  private turns: i32 = 0;
  /** The context of the next turn. Set it before `answer`. */
  context: Json = Json.null();

  constructor(
    private service: AnyService,
    private id: string,
  ) {}

  /** Adds an entry to a collection. A new entity also gets its initial state. */
  seedEntry<V>(collection: string, key: string, value: V): void {
    assert(isKey(key), "a key must be 1 to 512 bytes of valid Unicode");
    this.tables.of(collection).put(key, toJson<V>(value).toString());
    if (this.version > 0) return;
    const initial = this.service.initial();
    this.state = initial.get("state");
    this.version = fromJson<i32>(initial.get("version"));
  }

  /** Returns a copy of a collection, in key order. */
  entries(collection: string): Map<string, Json> {
    const table = this.tables.of(collection);
    const keys = table.keys.take(new Span("", ""), false, i32.MAX_VALUE);
    const entries = new Map<string, Json>();
    for (let i = 0; i < keys.length; i++) entries.set(keys[i], table.value(keys[i]));
    return entries;
  }

  /** Runs a command and returns its reply. It aborts on any other outcome. */
  ask<M>(command: string, message: M): Json {
    return replyOf(command, this.attempt<M>(command, message));
  }

  /** Runs a command and returns its outcome, which has one of the keys reply, refused, bad and failed. */
  attempt<M>(command: string, message: M): Json {
    return this.turn("command", command, toJson<M>(message));
  }

  /** Delivers the value that a send or an effect has returned, and returns the outcome. */
  answer<T>(then: string, value: T): Json {
    return this.turn("answer", then, Json.object().set("value", toJson<T>(value)));
  }

  /** Delivers the refusal of a send or an effect, and returns the outcome. */
  answerRefused(then: string, code: string): Json {
    return this.turn("answer", then, refused(code, code));
  }

  /** Advances the clock, and runs each alarm at its time. It aborts if one has no reply. */
  advance(milliseconds: i64): void {
    const end = this.now + milliseconds;
    for (let name = this.due(end); name !== ""; name = this.due(end)) {
      const alarm = this.alarms.get(name);
      this.alarms.delete(name);
      this.now = max(this.now, fromJson<i64>(alarm.get("at")));
      replyOf(name, this.turn("alarm", name, alarm.get("message")));
    }
    this.now = end;
  }

  /** Returns the name of the earliest alarm up to a time, or "". */
  private due(end: i64): string {
    const names = this.alarms.keys();
    let first = "";
    let earliest = end + 1;
    for (let i = 0; i < names.length; i++) {
      const at = fromJson<i64>(this.alarms.get(names[i]).get("at"));
      if (at >= earliest) continue;
      first = names[i];
      earliest = at;
    }
    return first;
  }

  private turn(cause: string, name: string, message: Json): Json {
    const turn = Json.object().set(cause, toJson(name)).set("message", message).set("now", toJson(this.now));
    turn.set("context", this.context).set("nonce", toJson(`turn-${++this.turns}`));
    this.context = Json.null();
    const entity = Json.object().set("id", toJson(this.id)).set("epoch", toJson(1)).set("next", toJson(this.next));
    if (this.version > 0) entity.set("version", toJson(this.version)).set("state", this.state);
    entity.set("turns", Json.array().push(turn));
    this.tables.beginTurn();
    let result = this.call(entity);
    while (result.has("need")) {
      this.tables.fetch(result.get("need").values[0]);
      if (this.tables.exceeded !== "") return refused("too-large", this.tables.exceeded);
      result = this.call(entity);
    }
    const outcome = result.get("turns").values[0];
    if (hasLargeContext(outcome)) return Json.object().set("failed", toJson("a context has more than 16 KiB"));
    this.checkLimits(result, outcome);
    this.tables.apply(outcome.get("writes").values);
    if (this.tables.exceeded !== "") return refused("too-large", this.tables.exceeded);
    if (result.has("state")) {
      this.state = result.get("state");
      this.version = fromJson<i32>(result.get("version"));
    }
    this.commit(outcome);
    return outcome;
  }

  /** Applies a node's limits to the state and the work of a turn; see docs/reference/limits.md. */
  private checkLimits(result: Json, outcome: Json): void {
    const tables = this.tables;
    const upgraded = this.version > 0 && result.has("state") && fromJson<i32>(result.get("version")) > this.version;
    tables.limit(size(result.get("state")), upgraded ? 4 << 20 : max(1 << 20, size(this.state)), "bytes in the state");
    const appends = outcome.get("append").values;
    tables.limit(appends.length, 10_000, "entries appended in a turn");
    for (let i = 0; i < appends.length; i++) tables.limit(size(appends[i]), 1 << 20, "bytes in an entry of the log");
    const sends = outcome.get("sends").values.concat(outcome.get("tells").values);
    for (let i = 0; i < sends.length; i++) {
      tables.limit(commandSize(sends[i].get("command").text, sends[i]), (5 << 20) - 256, "bytes in a send");
    }
    const changes = outcome.get("alarms");
    const names = this.alarms.keys();
    const sizes: i32[] = [];
    for (let i = 0; i < names.length && !outcome.has("delete"); i++) {
      if (!changes.has(names[i])) sizes.push(commandSize(names[i], this.alarms.get(names[i])));
    }
    for (let i = 0; i < changes.keys.length; i++) {
      if (changes.values[i].kind !== Kind.Null) sizes.push(commandSize(changes.keys[i], changes.values[i]));
    }
    const bytes = sizes.reduce<i32>((sum, each) => sum + each, 0);
    tables.limit(sizes.length, 1000, "alarms of an entity");
    tables.limit(bytes, 4 << 20, "bytes in the alarms of an entity");
  }

  private call(entity: Json): Json {
    const request = new Writer().ascii('{"v":1,"op":"turns","entities":[');
    entity.set("collections", this.tables.request()).write(request);
    const call = new TestCall(this.service, request.ascii("]}"));
    setResumable(call);
    // Only a turn of an entity with entries can be stopped, and only the runner can catch that.
    if (entity.get("collections").keys.length > 0) resume();
    else call.resume();
    return assert(parseBytes(call.answer.start, call.answer.length)).get("entities").values[0];
  }

  private commit(outcome: Json): void {
    const values = outcome.get("append").values;
    for (let i = 0; i < values.length; i++) {
      this.log.push(
        Json.object()
          .set("position", toJson(this.next++))
          .set("value", values[i]),
      );
    }
    const trim = outcome.has("trim") ? fromJson<u64>(outcome.get("trim")) : 0;
    while (this.log.length > 0 && fromJson<u64>(this.log[0].get("position")) <= trim) this.log.shift();
    if (outcome.has("delete")) {
      this.log = [];
      this.tables = new Tables();
      this.state = Json.null();
      this.version = 0;
      this.alarms.clear();
    }
    const alarms = outcome.get("alarms");
    for (let i = 0; i < alarms.keys.length; i++) {
      if (alarms.values[i].kind === Kind.Null) this.alarms.delete(alarms.keys[i]);
      else this.alarms.set(alarms.keys[i], alarms.values[i]);
    }
    this.sends = this.sends.concat(outcome.get("sends").values);
    this.tells = this.tells.concat(outcome.get("tells").values);
    this.cancelled = this.cancelled.concat(outcome.get("cancel").values);
    this.effects = this.effects.concat(outcome.get("effects").values);
  }
}

class TestCall extends Resumable {
  readonly answer: Writer = new Writer();

  constructor(
    private service: AnyService,
    private request: Writer,
  ) {
    super();
  }

  resume(): Writer {
    setResumable(null);
    this.service.handle(this.request.start, this.request.length, this.answer);
    return this.answer;
  }
}

function size(json: Json): i32 {
  return String.UTF8.byteLength(json.toString());
}

function commandSize(name: string, work: Json): i32 {
  return size(toJson(name)) + size(work.get("message")) + 4;
}

function hasLargeContext(outcome: Json): bool {
  const work = outcome.get("sends").values.concat(outcome.get("effects").values);
  return work.some((each) => size(each.get("context")) > 16 << 10);
}

function refused(code: string, text: string): Json {
  return Json.object().set("refused", Json.object().set("code", toJson(code)).set("text", toJson(text)));
}

function replyOf(name: string, outcome: Json): Json {
  if (!outcome.has("reply")) throw new Error(`${name} has no reply: ${outcome.toString()}`);
  return outcome.get("reply");
}
