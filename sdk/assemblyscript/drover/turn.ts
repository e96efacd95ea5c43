import { fromJson, toJson } from "./convert";
import { Json } from "./json";
import { Resumable } from "./resume";
import { Views } from "./view";

const MAX_POSITION: u64 = 9_007_199_254_740_991;
const NO_ID = "the node has sent no ID for this turn: upgrade the nodes, or send the command with an idempotency key";

/** The part of a call that collections use. */
export abstract class Scope extends Resumable {
  /** The current entity, as the request has it. */
  entity: Json = Json.null();
  /** Null until one of its turns uses a collection. */
  views: Views | null = null;

  /** Returns the function that upgrades the entries of a collection, if there is one. */
  abstract converter(collection: string): ((entry: Json) => Json) | null;
}

/** The settings of one effect. An empty or zero one is not set, except `logAfter`. */
export class EffectOptions {
  /** Names the effect for `cancelEffect`. */
  id: string = "";
  /** The time for each attempt in milliseconds, up to an hour. */
  timeout: i32 = 0;
  /** After this many failures the answer is the refusal "gave-up". */
  attempts: i32 = 0;
  /** The wait after the first failure in milliseconds, up to an hour; by default 100. It doubles up to a minute. */
  retryDelay: i32 = 0;
  /** Comes back as `turn.context`. */
  context: Json | null = null;
  /** Unless negative, gives the effect the log's entries after this position, up to the last one of this turn. */
  logAfter: i64 = -1;
}

/**
 * What a handler knows about its turn, and the work that it requests. The node does that work once the turn is
 * committed.
 */
export class Turn {
  /** The outcome so far, as the protocol has it. Only the library uses it. */
  outcome: Json = Json.object();
  /** In an answer, the context of its send or effect; otherwise JSON's null. */
  context: Json = Json.null();
  /** Stands for a missing key in the ID of the turn. Only the library uses it. */
  nonce: string = "";
  /** The next position, or 0 if the node keeps no logs. Only the library uses it. */
  next: u64 = 0;
  /** Whether the handler has used a log that the node does not keep. Only the library uses it. */
  lacksLog: bool = false;
  /** The call that runs this turn. Only the library uses it. */
  scope: Scope | null = null;
  /** Whether the handler has written to a collection. Only the library uses it. */
  wrote: bool = false;
  /** The outcome that replaces the handler's. Only the library uses it. */
  forced: Outcome | null = null;

  constructor(
    /** The id of the entity. */
    readonly id: string,
    /** The epoch of the shard's owner, which can serve as a fencing token. */
    readonly epoch: u64,
    /** The time of the turn, in milliseconds since 1970. A module has no other clock. */
    readonly now: i64,
    /** The idempotency key of the command, or "". */
    readonly key: string,
    /** Whether no turn has changed the state or written an entry yet. */
    readonly isNew: bool,
  ) {}

  /** Unique within the entity, and the same each time the handler runs to fetch entries. Use it for new keys. */
  get turnId(): string {
    const unique = this.key === "" ? this.nonce : this.key;
    if (unique === "") this.force(this.fail(NO_ID));
    return `${this.now}-${unique}`;
  }

  /** Ends the turn with a reply: `return turn.reply(value)`. */
  reply<T>(value: T): Outcome {
    return new Outcome(this.outcome.set("reply", toJson<T>(value)), true);
  }

  /** Ends the turn with the reply null. */
  done(): Outcome {
    return this.reply(Json.null());
  }

  /** The caller gets 422 with the code, also when it repeats its key. The turn's changes are undone unless `keep`. */
  refuse(code: string, text: string, keep: bool = false): Outcome {
    const json = keep ? this.outcome.set("keep", toJson(true)) : Json.object();
    return new Outcome(json.set("refused", Json.object().set("code", toJson(code)).set("text", toJson(text))), keep);
  }

  /** The message is not understood. The caller gets 400, and nothing is kept. */
  bad(text: string): Outcome {
    return new Outcome(Json.object().set("bad", toJson(text)), false);
  }

  /** The caller gets 422 without a code. Nothing is kept, and the same key runs again. */
  fail(text: string): Outcome {
    return new Outcome(Json.object().set("failed", toJson(text)), false);
  }

  /** Sets an alarm for a time in milliseconds since 1970. It replaces an alarm of the same name. */
  setAlarm<T>(name: string, at: i64, message: T): void {
    this.alarms().set(name, Json.object().set("at", toJson(at)).set("message", toJson<T>(message)));
  }

  /** Cancels an alarm, if it is set. */
  cancelAlarm(name: string): void {
    this.alarms().set(name, Json.null());
  }

  /** Sends a command to another entity, which handles it exactly once. `then` names the handler of the answer. */
  send<T>(
    type: string,
    id: string,
    command: string,
    message: T,
    then: string = "",
    context: Json | null = null,
  ): void {
    const send = address(type, id, command);
    if (context !== null) send.set("context", context);
    this.request("sends", send, toJson<T>(message), then);
  }

  /** Sends a command to another entity at most once, without an answer. */
  tell<T>(type: string, id: string, command: string, message: T): void {
    this.request("tells", address(type, id, command), toJson<T>(message), "");
  }

  /** Requests outside work, which is tried until it has an answer. `then` names the handler of that answer. */
  effect<T>(name: string, message: T, then: string = "", options: EffectOptions = new EffectOptions()): void {
    const effect = Json.object().set("name", toJson(name));
    if (options.id !== "") effect.set("id", toJson(options.id));
    if (options.timeout !== 0) effect.set("timeout", toJson(options.timeout));
    if (options.attempts !== 0) effect.set("attempts", toJson(options.attempts));
    if (options.retryDelay !== 0) effect.set("retryDelay", toJson(options.retryDelay));
    if (options.context !== null) effect.set("context", assert(options.context));
    if (options.logAfter >= 0) effect.set("log", Json.object().set("after", toJson(options.logAfter)));
    this.request("effects", effect, toJson<T>(message), then);
  }

  /** Ends the unfinished effects of earlier turns that have this ID. Their answer is the refusal "cancelled". */
  cancelEffect(id: string): void {
    if (!this.outcome.has("cancel")) this.outcome.set("cancel", Json.array());
    this.outcome.get("cancel").push(toJson(id));
  }

  /** The position that the next entry of the log gets. If the node is too old to keep logs, the turn fails. */
  get nextPosition(): u64 {
    if (this.next === 0) this.lacksLog = true;
    return this.next;
  }

  /** Adds a value, as JSON of at most 1 MiB, to the entity's log, and returns its position. */
  append<T>(value: T): u64 {
    const position = this.nextPosition;
    if (!this.outcome.has("append")) this.outcome.set("append", Json.array());
    this.outcome.get("append").push(toJson<T>(value));
    this.next++;
    return position;
  }

  /** Removes the log's entries up to and including a position. */
  trim(position: u64): void {
    const earlier = this.outcome.has("trim") ? fromJson<u64>(this.outcome.get("trim")) : 0;
    if (this.nextPosition > 0 && position > earlier) this.outcome.set("trim", toJson(min(position, MAX_POSITION)));
  }

  /** Deletes the state, collections and log when the turn ends, and the alarms except those set after this call. */
  delete(): void {
    if (this.outcome.has("alarms")) this.outcome.set("alarms", Json.object());
    this.outcome.set("delete", toJson(true));
  }

  /** Decides the outcome, whatever the handler returns. The first one counts. Only the library uses it. */
  force(outcome: Outcome): void {
    if (this.forced === null) this.forced = outcome;
  }

  private alarms(): Json {
    if (!this.outcome.has("alarms")) this.outcome.set("alarms", Json.object());
    return this.outcome.get("alarms");
  }

  private request(list: string, work: Json, message: Json, then: string): void {
    if (then !== "") work.set("then", toJson(then));
    if (!this.outcome.has(list)) this.outcome.set(list, Json.array());
    this.outcome.get(list).push(work.set("message", message));
  }
}

/** How a turn ends. `reply`, `done`, `refuse`, `bad` and `fail` of the turn make one. */
export class Outcome {
  constructor(
    readonly json: Json,
    readonly commits: bool,
  ) {}
}

function address(type: string, id: string, command: string): Json {
  return Json.object().set("type", toJson(type)).set("id", toJson(id)).set("command", toJson(command));
}
