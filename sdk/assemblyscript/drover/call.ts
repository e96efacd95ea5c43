// Runs the turns of one call. All progress is kept in fields, so that the call can be resumed after a stopped turn.

import { fromJson, toJson } from "./convert";
import { Json } from "./json";
import { parseBytes } from "./reader";
import { setResumable } from "./resume";
import { Handler, Service } from "./service";
import { Outcome, Scope, Turn } from "./turn";
import { checkKept, hasUnknown, merge, onlyIn } from "./unknown";
import { Writer } from "./writer";

// An entity's remaining turns are left for the next call once the answer has this many bytes, or once the memory has
// grown by this many pages: the stub runtime frees nothing.
const FULL_ANSWER = 4 << 20;
const FULL_PAGES = 128;

const NO_LOGS = "logs need a newer node, and cluster version 8: upgrade the nodes, then run drover cluster upgrade";

export class Call<S> extends Scope {
  /** The index of the current entity, to which the other fields belong. */
  private index: i32 = 0;
  /** How many turns have begun. */
  private begun: i32 = 0;
  /** Where the entity's members begin in the answer. */
  private start: i32 = 0;
  private fullPages: i32 = 0;
  private committed: Writer = new Writer();
  private scratch: Writer = new Writer();
  /** The committed state with the fields that this code does not declare, if there are any. */
  private whole: Json | null = null;
  /** Whether loading has added defaults to a stored state, or upgraded it. */
  private derived: bool = false;
  private changed: bool = false;
  private id: string = "";
  private epoch: u64 = 0;
  private next: u64 = 0;

  constructor(
    private service: Service<S>,
    private entities: Json[],
    private out: Writer,
  ) {
    super();
  }

  converter(collection: string): ((entry: Json) => Json) | null {
    const upgrades = this.service.entryUpgrades;
    return upgrades.has(collection) ? upgrades.get(collection).convert : null;
  }

  resume(): Writer {
    for (; this.index < this.entities.length; this.index++) {
      const loaded = this.begun === 0 ? this.beginEntity() : null;
      if (loaded !== null || this.begun > 0) {
        this.runTurns(loaded);
        this.endEntity();
      }
      this.out.ascii("}");
    }
    return this.out.ascii("]}");
  }

  /** Returns the state for the first turn, or null after writing a failure. */
  private beginEntity(): S | null {
    const entity = this.entities[this.index];
    this.entity = entity;
    this.start = this.out.ascii(this.index === 0 ? "{" : ",{").length;
    const state = this.service.load(entity, this.out);
    if (state === null) return null;
    const known = toJson<S>(changetype<S>(state));
    overwrite(this.committed, known);
    this.whole = null;
    if (hasUnknown(entity.get("state"), known) && this.isCurrent()) {
      // A copy, since a field of type Json shares its value with the request.
      this.whole = reread(overwrite(this.scratch, entity.get("state")));
    }
    this.derived = entity.has("state") && (!this.isCurrent() || hasUnknown(known, entity.get("state")));
    this.changed = false;
    this.id = entity.get("id").text;
    this.epoch = fromJson<u64>(entity.get("epoch"));
    this.next = entity.has("next") ? fromJson<u64>(entity.get("next")) : 0;
    this.fullPages = memory.size() + FULL_PAGES;
    this.out.ascii('"turns":[');
    return state;
  }

  private isCurrent(): bool {
    return this.entity.has("state") && fromJson<i32>(this.entity.get("version")) === this.service.version;
  }

  private runTurns(loaded: S | null): void {
    const inputs = this.entity.get("turns").values;
    while (this.begun < inputs.length) {
      const i = this.begun++;
      const views = this.views;
      if (views !== null) views.rollBack();
      const size = this.out.length + (views === null ? 0 : views.needs.length);
      if (i > 0 && (size >= FULL_ANSWER || memory.size() > this.fullPages)) break;
      if (i > 0) this.out.ascii(",");
      // Each turn starts from the committed text. That undoes a turn, and parts values that a handler has aliased.
      const outcome = this.runTurn(i === 0 ? changetype<S>(loaded) : fromJson<S>(reread(this.committed)), inputs[i]);
      outcome.json.write(this.out);
      if (outcome.commits && outcome.json.has("delete")) {
        this.changed = false;
        break;
      }
    }
  }

  private runTurn(state: S, input: Json): Outcome {
    const key = input.has("key") ? input.get("key").text : "";
    const isNew = !this.changed && !this.entity.has("state");
    const turn = new Turn(this.id, this.epoch, fromJson<i64>(input.get("now")), key, isNew);
    turn.next = this.next;
    turn.scope = this;
    if (input.has("nonce")) turn.nonce = input.get("nonce").text;
    const cause = input.has("command") ? "command" : input.has("alarm") ? "alarm" : "answer";
    const name = input.get(cause).text;
    if (cause === "answer") turn.context = input.get("context");
    if (cause === "answer" && name === "$drover.check") return turn.reply(this.compareFields(toJson<S>(state)));
    const handler = this.service.route(cause, name);
    if (handler === null) return turn.bad(`unknown ${cause} "${name.substring(0, 200)}"`);

    const before = this.migrate(state, turn, handler);
    const outcome = handler.run(state, input.get("message"), turn);
    if (turn.forced !== null) return assert(turn.forced);
    if (turn.lacksLog) return turn.fail(NO_LOGS);
    if (!outcome.commits) return outcome;
    const now = toJson<S>(state);
    const differs = !overwrite(this.scratch, now).equals(before);
    if (handler.reads) {
      const changes = differs || turn.wrote || turn.outcome.keys.length > 1;
      return changes ? turn.fail(`${name} is a read, but it changes the state or requests work`) : outcome;
    }
    // The turn may have set a field to its default, which indexes and feeds see only once it is stored.
    if (differs || (this.derived && !this.changed)) {
      if (this.whole !== null) {
        const known = reread(before);
        const merged = merge(assert(this.whole), known, now);
        const loss = checkKept(assert(this.whole), known, merged, now);
        if (loss !== "") return turn.fail(loss);
        this.whole = merged;
      }
      this.committed = this.scratch;
      this.scratch = before;
      this.changed = true;
    }
    if (turn.wrote && !outcome.json.has("delete")) {
      outcome.json.set("writes", assert(this.views).commit());
      if (!this.isCurrent()) this.changed = true; // entries are stored only beside a state of the current version
    }
    this.next = turn.next;
    return outcome;
  }

  /** Returns the names of the fields that only the stored state has, and of those that only the code has. */
  private compareFields(known: Json): Json {
    const stored = this.isCurrent() ? this.entity.get("state") : known;
    const fields = Json.object().set("unknown", toJson(onlyIn(stored, known, [])));
    return fields.set("missing", toJson(onlyIn(known, stored, [])));
  }

  /** Returns the state that the handler's result is compared with. A read does not answer for the migration. */
  private migrate(state: S, turn: Turn, handler: Handler<S>): Writer {
    const migration = this.service.migration;
    if (migration === null) return this.committed;
    migration(state, turn);
    if (!handler.reads) return this.committed;
    turn.outcome = Json.object();
    turn.wrote = false;
    return overwrite(new Writer(), toJson<S>(state));
  }

  private endEntity(): void {
    const out = this.out.ascii("]");
    const views = this.views;
    this.views = null;
    this.begun = 0;
    if (views !== null && views.needs.length > 0) {
      setResumable(null);
      out.length = this.start;
      out.ascii('"need":[').append(views.needs);
      out.ascii("]");
    } else if (this.changed) {
      out.ascii(',"version":').ascii(this.service.version.toString()).ascii(',"state":');
      if (this.whole === null) out.append(this.committed);
      else assert(this.whole).write(out);
    }
  }
}

function overwrite(text: Writer, json: Json): Writer {
  text.length = 0;
  json.write(text);
  return text;
}

function reread(text: Writer): Json {
  return assert(parseBytes(text.start, text.length));
}
