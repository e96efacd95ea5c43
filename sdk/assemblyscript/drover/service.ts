import { Call } from "./call";
import { Collection, EntryUpgrade, TypedEntryUpgrade } from "./collection";
import { Decoder, Fields, fromJson, toJson } from "./convert";
import { Json, MAX_DEPTH } from "./json";
import { parseBytes } from "./reader";
import { Outcome, Turn } from "./turn";
import { Writer } from "./writer";

/** The levels of a request around a message. */
const ENVELOPE = 5;

/** A final, negative reply. */
export class Refusal {
  code: string = "";
  text: string = "";

  fields(f: Fields): void {
    this.code = f.field("code", this.code);
    this.text = f.optional("text", this.text);
  }
}

/** The answer to a send or an effect. */
export class Answer<T> {
  refused: Refusal | null = null;
  private values: T[] = [];

  /** It aborts if the answer is a refusal. */
  get value(): T {
    assert(this.refused === null, "the answer is a refusal: check `refused` first");
    return this.values[0];
  }

  fields(f: Fields): void {
    this.refused = f.field<Refusal | null>("refused", this.refused);
    if (this.refused === null) this.values.push(f.field<T>("value", zero<T>()));
  }
}

function zero<T>(): T {
  if (isReference<T>()) return changetype<T>(0);
  else return <T>0;
}

export abstract class Handler<S> {
  constructor(
    /** "command", "alarm" or "answer". Each has its own names, so a caller cannot forge an alarm or an answer. */
    readonly cause: string,
    readonly name: string,
    readonly reads: bool,
  ) {}

  abstract run(state: S, message: Json, turn: Turn): Outcome;
}

class TypedHandler<S, M> extends Handler<S> {
  constructor(
    cause: string,
    name: string,
    reads: bool,
    private handler: (state: S, message: M, turn: Turn) => Outcome,
  ) {
    super(cause, name, reads);
  }

  run(state: S, json: Json, turn: Turn): Outcome {
    const decoder = new Decoder();
    const message = decoder.decode<M>(json);
    return decoder.failed ? turn.bad(`${this.name}: ${decoder.error}`) : this.handler(state, message, turn);
  }
}

/** Handles one step of `drover entity upgrade`. The state is upgraded and migrated as in any turn. */
class UpgradeHandler<S> extends Handler<S> {
  constructor(private upgrades: Map<string, EntryUpgrade>) {
    super("answer", "$drover.upgrade", false);
  }

  run(_state: S, step: Json, turn: Turn): Outcome {
    const name = step.get("collection").text;
    if (this.upgrades.has(name)) this.upgrades.get(name).store(turn, fromJson<string[]>(step.get("keys")));
    return turn.reply(this.upgrades.keys());
  }
}

abstract class Loader<S> {
  abstract load(state: Json, decoder: Decoder): S;
}

class Upgrade<S, Old> extends Loader<S> {
  constructor(private convert: (old: Old) => S) {
    super();
  }

  load(state: Json, decoder: Decoder): S {
    const old = decoder.decode<Old>(state);
    return decoder.failed ? instantiate<S>() : this.convert(old);
  }
}

/** A service of any state type. */
export abstract class AnyService {
  abstract handle(request: usize, length: i32, out: Writer): void;
  /** Returns the `version` and `state` of a new entity, for the test kit. */
  abstract initial(): Json;
}

let current: AnyService | null = null;

/** Makes the service the one that the module exports. Call it at the top level of the entry file. */
export function serve(service: AnyService): void {
  current = service;
}

export function served(): AnyService {
  return assert(current, "there is no service: call serve(service) at the top level of the entry file");
}

/**
 * The handlers of an entity type. `S` is its state: a class with `fields`, of which a new entity has a new instance.
 * A message that does not convert to the type that its handler takes is `bad`.
 */
export class Service<S> extends AnyService {
  /** Only the library uses it. */
  migration: ((state: S, turn: Turn) => void) | null = null;
  /** By collection. Only the library uses it. */
  entryUpgrades: Map<string, EntryUpgrade> = new Map();
  private handlers: Handler<S>[] = [];
  private upgrades: Map<i32, Loader<S>> = new Map();

  constructor(
    readonly name: string,
    /** The text by which operators tell releases apart. */
    readonly release: string = "",
    /** The version of the state. Each older version that may still be stored needs an `upgrade`. */
    readonly version: i32 = 1,
  ) {
    super();
    this.handlers.push(new UpgradeHandler<S>(this.entryUpgrades));
  }

  /** Converts a state of an older version to the current one. The result is stored by the next turn that commits. */
  upgrade<Old>(from: i32, convert: (old: Old) => S): void {
    this.upgrades.set(from, new Upgrade<S, Old>(convert));
  }

  /**
   * Converts the older entries of a collection. The function gets every entry that is read, and must return a present
   * one as it is. Raise the version with each change of it. `drover entity upgrade` stores the results.
   */
  upgradeEntries<V>(collection: Collection<V>, convert: (entry: Json) => Json): void {
    assert(this.version > 1, "raise the version, so that older code refuses upgraded entries");
    assert(!this.entryUpgrades.has(collection.name), "a collection is upgraded twice");
    this.entryUpgrades.set(collection.name, new TypedEntryUpgrade<V>(collection, convert));
  }

  /** Sets a function that runs before each handler, as part of its turn, to move data into collections. */
  migrate(migration: (state: S, turn: Turn) => void): void {
    assert(this.migration === null, "migrate is set twice");
    this.migration = migration;
  }

  /** Adds a command. */
  command<M>(name: string, handler: (state: S, message: M, turn: Turn) => Outcome): void {
    this.add(new TypedHandler<S, M>("command", name, false, handler));
  }

  /** Adds a command that changes nothing. Clients can watch it. */
  read<M>(name: string, handler: (state: S, message: M, turn: Turn) => Outcome): void {
    this.add(new TypedHandler<S, M>("command", name, true, handler));
  }

  /** Adds the handler of an alarm. */
  alarm<M>(name: string, handler: (state: S, message: M, turn: Turn) => Outcome): void {
    this.add(new TypedHandler<S, M>("alarm", name, false, handler));
  }

  /** Adds the handler of the answers to sends and effects that name it as `then`. */
  answer<T>(name: string, handler: (state: S, answer: Answer<T>, turn: Turn) => Outcome): void {
    this.add(new TypedHandler<S, Answer<T>>("answer", name, false, handler));
  }

  private add(handler: Handler<S>): void {
    if (this.find(handler.cause, handler.name)) throw new Error(`the ${handler.cause} ${handler.name} is added twice`);
    this.handlers.push(handler);
  }

  private find(cause: string, name: string): Handler<S> | null {
    for (let i = 0; i < this.handlers.length; i++) {
      const handler = this.handlers[i];
      if (handler.name === name && handler.cause === cause) return handler;
    }
    return null;
  }

  /** Like `find`, but an alarm may have an item, as in "remind:7". Only the library uses it. */
  route(cause: string, name: string): Handler<S> | null {
    const handler = this.find(cause, name);
    if (handler !== null || cause !== "alarm" || !name.includes(":")) return handler;
    return this.route(cause, name.substring(0, name.lastIndexOf(":")));
  }

  /** Answers a request of the protocol. */
  handle(start: usize, length: i32, out: Writer): void {
    const request = assert(parseBytes(start, length, ENVELOPE + MAX_DEPTH), "want JSON of at most 128 levels");
    const op = request.get("op").text;
    assert(request.get("v").text === "1" && (op === "turns" || op === "describe"), "want v 1, and describe or turns");
    if (op === "describe") {
      const description = this.describe();
      if (request.get("checks").toString() === "true") description.set("checks", toJson(true));
      description.write(out);
      return;
    }
    new Call<S>(this, request.get("entities").values, out.ascii('{"entities":[')).resume();
  }

  initial(): Json {
    return Json.object().set("version", toJson(this.version)).set("state", toJson<S>(instantiate<S>()));
  }

  private describe(): Json {
    const reads = Json.array();
    for (let i = 0; i < this.handlers.length; i++) {
      if (this.handlers[i].reads) reads.push(toJson(this.handlers[i].name));
    }
    const json = Json.object().set("v", toJson(1)).set("name", toJson(this.name));
    return json.set("release", toJson(this.release)).set("version", toJson(this.version)).set("reads", reads);
  }

  /** Returns the stored state of an entity, or null after writing the failure. Only the library uses it. */
  load(entity: Json, out: Writer): S | null {
    if (!entity.has("state")) return instantiate<S>();
    const version = fromJson<i32>(entity.get("version"));
    const current = version === this.version;
    let problem = "the code has no upgrade from it";
    if (current || (version < this.version && this.upgrades.has(version))) {
      const decoder = new Decoder();
      const json = entity.get("state");
      const state = current ? decoder.decode<S>(json) : this.upgrades.get(version).load(json, decoder);
      if (!decoder.failed) return state;
      problem = decoder.error;
    }
    out.ascii('"turns":[{"failed":').string(`cannot read the state of version ${version}: ${problem}`).ascii("}]");
    return null;
  }
}
