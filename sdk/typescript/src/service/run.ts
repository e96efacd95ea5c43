// Runs turns and effects, and returns their answers as JSON text.

import { copyState, equal, isObject, stringify } from "../json.ts";
import { TurnCollection } from "./collection.ts";
import {
  addDefaults,
  DELETED,
  deletedByUpgrade,
  isGenerated,
  lacksGenerated,
  takeDeleted,
  withDeleted,
} from "./defaults.ts";
import { BadMessage, Refusal, type Service, type TurnHandler } from "./definition.ts";
import { compareFields, findExtended, lossIn, Twins } from "./fields.ts";
import {
  alarmHandler,
  CHECK,
  type EffectInput,
  type EntityInput,
  FULL_ANSWER,
  NO_DEFAULTS,
  PROTOCOL_VERSION,
  type TurnInput,
  UPGRADE,
  type UpgradeStep,
} from "./protocol.ts";
import { alignNumbers, pack, TYPES, unpack, VALUE } from "./stored.ts";
import { RecordingTurn } from "./turn.ts";
import { synchronous } from "./validate.ts";
import { Views } from "./view.ts";

/** Gets each exception of a handler. `where` names the handler and the entity. */
export type ErrorHandler = (error: unknown, where: string) => void;

const quote = JSON.stringify;
const MAX_TEXT = 2000;
const ASYNC_TURN = "a turn must be synchronous: remove async from its handler, and move outside work to an effect";

export function describe({ name, release, version, reads }: Service, checks = false): string {
  return quote({ v: PROTOCOL_VERSION, name, release, version, reads: [...reads.keys()], checks: checks || undefined });
}

/** With `strict`, a turn fails if it changes a value of a collection and does not set it. */
export function runTurns(
  service: Service,
  type: string,
  entities: EntityInput[],
  onError: ErrorHandler,
  strict = false,
): string {
  const results: string[] = [];
  let room = FULL_ANSWER;
  for (const entity of entities) {
    const result = new EntityRun(service, type, entity, onError, strict).run(room);
    room -= Buffer.byteLength(result);
    results.push(result);
  }
  return `{"entities":[${results}]}`;
}

/** Rejects if the effect has to be tried again. */
export async function runEffect(
  service: Service,
  input: EffectInput,
  signal: AbortSignal = new AbortController().signal,
): Promise<string> {
  const { type, id, name, message, key, attempt = 1, log = [], traceparent, tracestate } = input;
  const context = { type, id, key, attempt, signal, log, ...(traceparent && { traceparent, tracestate }) };
  // A handler may send its context along, to a system that wants the same request for the same key.
  for (const hidden of ["attempt", "signal", "log"]) Object.defineProperty(context, hidden, { enumerable: false });
  const handler = service.effects.get(name);
  if (!handler) throw new Error(unknownName("effect", name, [...service.effects.keys()]));
  let value: unknown;
  try {
    value = await handler(message ?? null, context);
  } catch (error) {
    if (error instanceof Refusal) return `{${refusedMember(error)}}`;
    throw error;
  }
  try {
    return `{"value":${stringify(value)}}`;
  } catch (error) {
    const text = `the effect has succeeded, but its result cannot be stored: ${errorText(error)}`;
    return `{${refusedMember(new Refusal("bad-result", text))}}`;
  }
}

/**
 * The turns of one entity in one call.
 *
 * A handler changes #working in place. After a turn that commits, that object becomes #committed and the next turn
 * gets a copy. So one walk over the state checks it, makes it what storage would make it, and provides the undo.
 */
class EntityRun {
  readonly #service: Service;
  readonly #type: string;
  readonly #entity: EntityInput;
  readonly #onError: ErrorHandler;
  readonly #strict: boolean;
  readonly #deletedKeys: string[];
  /** Undefined if the service has no collections. */
  readonly #views: Views | undefined;
  /** Reported only with the outcomes, since after a need the turns run again. */
  #errors: Parameters<ErrorHandler>[] | undefined;
  #initial: unknown;
  /** The same with its undefined members. */
  #listed: unknown;
  #committed: unknown;
  /** Undefined if it has to be copied from #committed. */
  #working: unknown;
  /** Whether loading has added defaults to a stored state, or upgraded it. */
  #derived = false;
  /** Whether one of those defaults is generated. */
  #generated = false;
  #changed = false;
  #deleted = false;

  constructor(service: Service, type: string, entity: EntityInput, onError: ErrorHandler, strict: boolean) {
    this.#service = service;
    this.#type = type;
    this.#entity = entity;
    this.#onError = onError;
    this.#strict = strict;
    this.#deletedKeys = takeDeleted(entity.state);
    if (service.collections.length > 0) this.#views = new Views(entity.collections);
  }

  /** Stops once the outcomes have `room` bytes. */
  run(room: number): string {
    const outcomes: string[] = [];
    for (const input of this.#entity.turns) {
      const outcome = this.#turn(input);
      this.#views?.endTurn();
      outcomes.push(outcome);
      room -= outcome.length < 256 ? outcome.length : Buffer.byteLength(outcome);
      if (this.#deleted || room <= 0) break;
    }
    if (this.#views?.needs.size) return `{"need":[${[...this.#views.needs]}]}`;
    if (this.#errors) for (const [error, where] of this.#errors) this.#onError(error, where);
    const { version } = this.#service;
    // A version below the stored one tells the node to try another replica.
    if ((this.#entity.version ?? 1) > version) return `{"version":${version},"turns":[${outcomes}]}`;
    if (!this.#changed || this.#deleted) return `{"turns":[${outcomes}]}`;
    const state = withDeleted(this.#committed, this.#initial, this.#deletedKeys);
    return `{"version":${version},"state":${stringify(pack(state, this.#initial))},"turns":[${outcomes}]}`;
  }

  /** Returns the outcome, or the need that has stopped the turn. */
  #turn(input: TurnInput): string {
    try {
      return this.#attempt(input);
    } catch (error) {
      this.#working = undefined;
      if (this.#views?.stoppedBy) return this.#views.stoppedBy;
      if (error instanceof Refusal) return `{${refusedMember(error)}}`;
      if (error instanceof BadMessage) return `{"bad":${quote(errorText(error))}}`;
      const name = input.command ?? input.alarm ?? input.answer;
      this.#errors ??= [];
      this.#errors.push([error, `${quote(name)} of ${this.#type} ${quote(this.#entity.id)}`]);
      return `{"failed":${quote(errorText(error))}}`;
    }
  }

  /** Returns the outcome. The pass with twins returns the text of a loss instead, or "". */
  #attempt(input: TurnInput, twins?: Twins): string {
    if (input.answer === CHECK) return this.#check(input.message);
    const handler = findHandler(this.#service, input);
    if (this.#committed === undefined) this.#committed = this.#load();
    if (this.#working === undefined) this.#working = this.#copy(this.#committed);
    const { reads, migrate } = this.#service;
    const isRead = input.command !== undefined && reads.has(input.command);
    // What a read must leave as it is.
    let before = this.#committed;
    let writeCount = this.#views?.writeCount;

    const extended = isRead ? [] : findExtended(this.#working, this.#listed);
    if (twins) for (const { object, path } of extended.reverse()) twins.add(object, quote(path));
    // A handler may change its message or context, which a later pass needs.
    const mayRepeat = !isRead && (extended.length > 0 || this.#views);
    const own = (value: unknown) => (mayRepeat && typeof value === "object" ? structuredClone(value) : value);
    const message = own(input.message ?? null);
    let turn = this.#newTurn(input.context ? { ...input, context: own(input.context) } : input, this.#working, twins);

    let result: string;
    try {
      if (migrate) synchronous(migrate(turn.state, turn), "migrate must be synchronous");
      if (migrate && isRead) {
        turn = this.#newTurn(input, turn.state);
        before = this.#copy(turn.state);
        writeCount = this.#views?.writeCount;
      }
      result = `"reply":${stringify(synchronous(handler(turn, message), ASYNC_TURN), "reply")}`;
    } catch (error) {
      if (!(error instanceof Refusal && error.keep)) throw error;
      result = `${refusedMember(error)},"keep":true`;
    }

    this.#views?.checkRunning();
    const isChecked = !isRead && !turn.deleted;
    let loss = isChecked ? lossIn(extended, turn.state, twins) : undefined;
    if (isChecked)
      for (const name of this.#service.collections) loss ??= TurnCollection.lossIn(Reflect.get(turn, name));
    if (twins?.adding) return loss ?? "";
    if (loss && twins) throw new TypeError(loss);
    if (loss) return this.#repeat(input, loss);
    if (this.#strict && !isRead && !turn.deleted) {
      for (const name of this.#service.collections) TurnCollection.checkCopies(Reflect.get(turn, name), name);
    }
    const work = turn.workMembers();
    const next = this.#copy(turn.state);
    if (isObject(next) && (DELETED in next || TYPES in next || VALUE in next)) {
      throw new TypeError("keys that begin with $drover. are reserved: use another");
    }
    const writes = this.#views && !isRead && !turn.deleted ? this.#views.commit() : "";
    if (isRead) {
      // #committed may still have what a copy drops, such as undefined properties.
      const unchanged = equal(next, before) || equal(next, this.#copy(before));
      if (work !== "" || !unchanged || writeCount !== this.#views?.writeCount) {
        throw new TypeError(`${input.command} is a read, and must change nothing: move it to commands`);
      }
      this.#changed ||= this.#generated; // the next read must see the same
    } else if (this.#changed || !equal(next, this.#committed) || this.#needsState(writes)) {
      this.#changed = true;
      this.#committed = turn.state;
    }
    turn.commitLog();
    this.#deleted = turn.deleted;
    this.#working = isRead && migrate ? undefined : next;
    return `{${result}${work}${writes}}`;
  }

  /**
   * A turn that has dropped a key runs again on objects with twins of their keys, and that result is discarded. Where
   * twins remain, the handler copies the keys that it does not know. Only there may the third run drop one.
   */
  #repeat(input: TurnInput, loss: string): string {
    const twins = new Twins();
    const again = () => {
      this.#working = undefined;
      this.#views?.endTurn();
      return this.#attempt(input, twins);
    };
    let remaining = loss;
    try {
      remaining = again();
    } catch {
      this.#views?.checkRunning();
    }
    if (remaining) throw new TypeError(remaining);
    twins.adding = false;
    return again();
  }

  #check(message: unknown): string {
    const initial = this.#service.state();
    const stored = this.#entity.version === this.#service.version ? this.#entity.state : undefined;
    let fields = compareFields(stored, initial, this.#deletedKeys); // before loading adds the defaults
    this.#committed ??= this.#load((upgraded) => {
      fields = compareFields(pack(upgraded, initial), initial, this.#deletedKeys);
    });
    if (message === "collections") fields.collections = [...this.#service.collections];
    return `{"reply":${quote(fields)}}`;
  }

  #newTurn(input: TurnInput, state: unknown, twins?: Twins): RecordingTurn {
    const isNew = this.#entity.state === undefined && !this.#changed;
    const turn = new RecordingTurn(this.#service, this.#type, this.#entity, input, state, isNew);
    if (this.#views) {
      const stored = this.#strict ? new Set() : undefined;
      for (const name of this.#service.collections) {
        const upgrade = this.#service.entryUpgrades.get(name);
        Reflect.set(turn, name, new TurnCollection(name, this.#views.of(name), stored, upgrade, twins));
      }
    }
    return turn;
  }

  /** Reports whether a turn that has left the state as it was loaded must store it all the same. */
  #needsState(writes: string): boolean {
    // The turn may have set a field to its default, which indexes and feeds see only once it is stored.
    if (this.#entity.state !== undefined) return this.#derived;
    // Entries are stored only beside a state, and the turn may have handed out a generated value.
    return writes !== "" || isGenerated(this.#service.state, this.#initial);
  }

  #copy(state: unknown): unknown {
    return alignNumbers(copyState(state), this.#initial);
  }

  /** `onUpgrade` sees an upgraded state before it gets the defaults. */
  #load(onUpgrade?: (state: unknown) => void): unknown {
    this.#listed = this.#service.state();
    this.#initial = copyState(this.#listed);
    if (this.#entity.state === undefined) return this.#initial;
    const stored = unpack(this.#entity.state);
    const state = this.#upgraded(stored);
    const older = (this.#entity.version ?? 1) !== this.#service.version;
    if (older) {
      this.#deletedKeys.push(...deletedByUpgrade(stored, state, this.#initial));
      onUpgrade?.(state);
    }
    this.#generated = lacksGenerated(state, this.#service.state, this.#initial, this.#deletedKeys);
    this.#derived = addDefaults(state, this.#initial, this.#deletedKeys) || older;
    return alignNumbers(state, this.#initial);
  }

  #upgraded(state: unknown): unknown {
    const { version = 1 } = this.#entity;
    const service = this.#service;
    if (version === service.version) return state;
    if (version > service.version || !service.upgrade) {
      throw new Error(`the state has version ${version}, but this code has ${service.version}: run the newer code`);
    }
    const upgraded = service.upgrade(copyState(state), version);
    return copyState(synchronous(upgraded, "upgrade must be synchronous"), "the upgraded state");
  }
}

/** The state is upgraded and migrated as in any turn. */
function upgradeHandler(upgrades: Service["entryUpgrades"]): TurnHandler {
  return (turn, { collection, keys, defaults }: UpgradeStep) => {
    if (upgrades.has(collection)) TurnCollection.storeUpgraded(Reflect.get(turn, collection), collection, keys);
    return defaults ? [...upgrades.keys(), NO_DEFAULTS] : [...upgrades.keys()];
  };
}

function findHandler({ commands, reads, alarms, answers, entryUpgrades }: Service, input: TurnInput): TurnHandler {
  const { command, alarm, answer = "" } = input;
  if (command !== undefined) {
    return commands.get(command) ?? reads.get(command) ?? missing("command", command, commands, reads);
  }
  if (alarm !== undefined) return alarms.get(alarmHandler(alarms, alarm)) ?? missing("alarm", alarm, alarms);
  if (answer === UPGRADE) return upgradeHandler(entryUpgrades);
  return answers.get(answer) ?? missing("answer", answer, answers);
}

function missing(kind: string, name: string, ...tables: ReadonlyMap<string, unknown>[]): never {
  const known = tables.flatMap((table) => [...table.keys()]);
  throw new BadMessage(unknownName(kind, name, known));
}

function unknownName(kind: string, name: string, known: string[]): string {
  return `unknown ${kind} ${quote(name)}: the service has ${known.join(", ") || "none"}`;
}

function refusedMember({ code, message }: Refusal): string {
  return `"refused":${quote({ code, text: message })}`;
}

export function errorText(error: unknown): string {
  const text = error instanceof Error ? error.message || error.name : error;
  return typeof text === "string" ? text.slice(0, MAX_TEXT) : "the handler has thrown a value that is not an Error";
}
