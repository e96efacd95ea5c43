// What the author of a service writes, and the types that follow from it.

import { sampleInitial } from "./defaults.ts";
import { checkName, MAX_NAME } from "./protocol.ts";
import { isTurnMember } from "./turn.ts";

/** Throw it to give a final, negative reply. The turn's changes are undone unless `keep` is set. */
export class Refusal extends Error {
  override readonly name = "Refusal";
  readonly code: string;
  readonly keep: boolean;

  constructor(code: string, text: string = code, options: { keep?: boolean } = {}) {
    super(text);
    this.code = checkName(code, "the code of a refusal");
    this.keep = options.keep ?? false;
  }
}

/** Throw it if a message is not understood. Nothing is kept, and the caller gets status 400. */
export class BadMessage extends Error {
  override readonly name = "BadMessage";
}

/** Throw it in an effect to fail the attempt, and to delay the next one by at least `wait`, up to an hour. */
export class RetryAfter extends Error {
  override readonly name = "RetryAfter";
  /** In milliseconds. */
  readonly wait: number;

  /** `wait` is in milliseconds, or is the value of a Retry-After header. One that is missing or invalid counts as 0. */
  constructor(wait: number | string | null | undefined, text = "the effect asks for a later attempt") {
    super(text);
    if (typeof wait === "string") wait = longestWait(wait);
    this.wait = Math.min(Math.max(Math.ceil(wait || 0), 0), 3_600_000);
  }
}

/** Converts a Retry-After header to milliseconds. Commas join repeated headers, and also follow a date's weekday. */
function longestWait(header: string): number {
  const waits = header.split(",").map((value) => {
    if (!value.includes(":")) return +value * 1000 || 0;
    const isAsctime = /:\d\d \d{4}\s*$/.test(value); // it names no zone, and is in UTC
    return Date.parse(isAsctime ? `${value} GMT` : value.trim()) - Date.now() || 0;
  });
  return Math.max(...waits);
}

/** What a read gets. */
export interface ReadTurn<State> {
  readonly type: string;
  readonly id: string;
  /** The node's time in milliseconds since 1970. Use it instead of Date.now(). */
  readonly now: number;
  /** The command's idempotency key, if it has one. */
  readonly key: string | undefined;
  /** Unique within the entity, and the same each time the handler runs to fetch entries. Use it for new keys. */
  readonly turnId: string;
  /** The epoch of the shard's owner. It grows when the shard moves. */
  readonly epoch: number;
  /** Whether the entity has no stored state yet. */
  readonly isNew: boolean;
  /** The position that the next entry of the log gets. */
  readonly nextPosition: number;
  /** The W3C trace context, within a trace. It is for telemetry only, and must not affect the outcome. */
  readonly traceparent?: string | undefined;
  readonly tracestate?: string | undefined;
  readonly state: Readonly<State>;
}

/** What a command, an alarm or an answer gets. All that it does here is committed together, or not at all. */
export interface Turn<
  State,
  AlarmName extends string = string,
  AnswerName extends string = string,
  EffectName extends string = string,
> extends ReadTurn<State> {
  /** Change it in place, or replace it. */
  state: State;
  /** In an answer, the `context` of its Send or effect. */
  readonly context?: unknown;
  /** Sets or replaces an alarm. `at` is in milliseconds since 1970. "remind:7" is one of many for "remind". */
  setAlarm(name: AlarmName | `${AlarmName}:${string}`, at: number, message?: unknown): void;
  cancelAlarm(name: AlarmName | `${AlarmName}:${string}`): void;
  /** Sends a command to an entity, exactly once and in order. The handler named by `answer` gets the result. */
  send(type: string, id: string, command: string, message?: unknown, options?: SendOptions<AnswerName>): void;
  /** Sends a command to an entity at most once. */
  tell(type: string, id: string, command: string, message?: unknown): void;
  /** Runs an effect after the commit, at least once. The handler named by `answer` gets the result. */
  effect(name: EffectName, message?: unknown, options?: EffectOptions<AnswerName>): void;
  /** Ends the unfinished effects of earlier turns that have this ID. Their answer is the refusal "cancelled". */
  cancelEffect(id: string): void;
  /** Adds a JSON value of at most 1 MiB to the entity's log, and returns its position. */
  append(value: unknown): number;
  /** Removes the log's entries up to and including a position. */
  trim(position: number): void;
  /** Deletes the state, collections and log when the turn ends, and the alarms except those set after this call. */
  delete(): void;
}

/** Selects entries by key. All bounds apply together, and an empty string is no bound. */
export interface Range {
  prefix?: string | undefined;
  /** Inclusive. */
  from?: string | undefined;
  /** Exclusive. */
  after?: string | undefined;
  /** Exclusive. */
  before?: string | undefined;
  /** Starts at the highest key. */
  reverse?: boolean | undefined;
  /** From 1 to 10 000. */
  limit: number;
}

export interface Item<Value> {
  key: string;
  value: Value;
}

/** A collection within a read. Values are copies. */
export interface ReadCollection<Value> {
  get(key: string): Value | undefined;
  /** Returns the entries that exist, after at most one round trip to the node. */
  getMany(keys: Iterable<string>): Map<string, Value>;
  count(): number;
  /** Returns entries in the order of their keys' UTF-8 bytes. */
  range(range: Range): Item<Value>[];
}

/** A collection within a turn. Its writes commit with the turn. */
export interface Collection<Value> extends ReadCollection<Value> {
  /**
   * Stores a copy. It refuses with "bad-key" unless the key is 1 to 512 bytes of valid Unicode. It fails the turn if
   * the value is a new object that lacks a key of the entry that the turn has read.
   */
  set(key: string, value: Value): void;
  /** Like `set`, for a value that is unrelated to the previous one: it needs none of that one's keys. */
  replace(key: string, value: Value): void;
  delete(key: string): void;
}

/** The declaration of a collection. */
export interface CollectionType<Value> {
  /** Only a type. */
  readonly values?: Value[];
  readonly upgrade?: ((entry: unknown) => unknown) | undefined;
}

export interface CollectionOptions<Value> {
  /**
   * Converts an older entry. It gets every entry that is read, and must return a present one as it is. Raise the
   * service's `version` with each change of it. `drover entity upgrade` stores the results.
   */
  upgrade?(entry: unknown): NoInfer<Value>;
}

/** Declares a collection: an ordered map in an entity, of which a turn loads only the entries that it reads. */
export function collection<Value = unknown>({ upgrade }: CollectionOptions<Value> = {}): CollectionType<Value> {
  return { upgrade };
}

// Without `& string`, `validated` loses the type of the turn in a service that has no collections.
type Members<Values> = { readonly [Name in keyof Values & string]: Collection<Values[Name]> };
// The second part is only a type. `validated` infers the collections from it, because the compiler infers nothing from
// a whole turn while the names of its alarms, answers or effects are still open.
type Collections<Values> = Members<Values> & { readonly "~collections"?: Members<Values> };
type ReadCollections<Values> = { readonly [Name in keyof Values & string]: ReadCollection<Values[Name]> };

export interface SendOptions<AnswerName extends string = string> {
  /** The handler that gets the result. */
  answer?: AnswerName;
  /** Comes back to that handler as `turn.context`. Its JSON has at most 16 KiB. */
  context?: unknown;
}

export interface EffectOptions<AnswerName extends string = string> extends SendOptions<AnswerName> {
  /** Names the effect for `cancelEffect`. */
  id?: string;
  /** The time for each attempt in milliseconds, up to an hour. By default it is service.effect_timeout. */
  timeout?: number;
  /** After this many failures the answer is the refusal "gave-up". By default there is no limit. */
  attempts?: number;
  /** The wait after the first failure in milliseconds, up to an hour; by default 100. It doubles up to a minute. */
  retryDelay?: number;
  /** Gives the effect the log's entries after this position, up to the last one of this turn. At most 4 MiB. */
  logAfter?: number;
}

export interface LogEntry<Value = unknown> {
  position: number;
  value: Value;
}

/** The result of a Send or an effect. */
export type Answer<Value = unknown> =
  { value: Value; refused?: undefined } | { value?: undefined; refused: { code: string; text: string } };

export interface EffectContext {
  readonly type: string;
  readonly id: string;
  /** The same in every attempt at this effect. Pass it on as an idempotency key. */
  readonly key: string;
  /** The number of this attempt, from 1. */
  readonly attempt: number;
  /** Aborts at the timeout, on cancellation, or when the node has gone. Pass it on to whatever waits. */
  readonly signal: AbortSignal;
  /** The entries that the option `logAfter` has asked for. */
  readonly log: readonly LogEntry[];
  /** The W3C trace context of this attempt, within a trace. */
  readonly traceparent?: string | undefined;
  readonly tracestate?: string | undefined;
}

/** Anything but a promise: turns are synchronous. */
// biome-ignore lint/suspicious/noConfusingVoidType: a handler need not return anything
export type Reply = void | null | string | number | bigint | boolean | (object & { then?: never });

// As a method, it lets a handler declare a narrower type for its message.
type Handler<First, Second, Result> = { handle(first: First, second: Second): Result }["handle"];
type Handlers<T, Message = unknown> = Record<string, Handler<T, Message, Reply>>;

export interface Definition<
  State,
  Commands,
  Reads,
  AlarmName extends string,
  AnswerName extends string,
  EffectName extends string,
  Values = unknown,
> {
  name: string;
  /** Names this build in `drover service list` and in the history of entities, which otherwise has a hash. */
  release?: string;
  /** The version of the state, 1 by default. A higher one needs `upgrades` or `upgrade`. */
  version?: number;
  /** Returns the state of a new entity. */
  state: () => State;
  /** Converts the states of older versions, by version. A state of any other version is refused. */
  upgrades?: { readonly [version: number]: (old: never) => NoInfer<State> };
  /** Converts a state of any older version, and must throw if it does not know that. Prefer `upgrades`. */
  upgrade?(old: unknown, version: number): NoInfer<State>;
  /** Each becomes a member of the turn. */
  collections?: { [Name in keyof Values]: CollectionType<Values[Name]> };
  /** Runs before each handler, as part of its turn, to move data from the state into collections. */
  migrate?(
    state: NoInfer<State>,
    turn: NoInfer<Turn<State, AlarmName, AnswerName, EffectName> & Collections<Values>>,
  ): void;
  commands: Commands;
  /** Commands that change nothing. They can be watched. */
  reads?: Reads;
  alarms?: Record<
    AlarmName,
    Handler<NoInfer<Turn<State, AlarmName, AnswerName, EffectName> & Collections<Values>>, unknown, Reply>
  >;
  /** Handlers for the results of Sends and effects. */
  answers?: Record<
    AnswerName,
    Handler<NoInfer<Turn<State, AlarmName, AnswerName, EffectName> & Collections<Values>>, Answer, Reply>
  >;
  /** The only place for outside work. After any error but a Refusal, an effect runs again. */
  effects?: Record<EffectName, Handler<unknown, EffectContext, unknown>>;
}

type Table<H> = ReadonlyMap<string, H>;
export type TurnHandler = Handler<Turn<unknown>, unknown, unknown>;

/** A checked definition. Give it to `serve`, and its type to `Client.entity`. */
export interface Service<State = unknown, Api = unknown> {
  readonly name: string;
  readonly release: string;
  readonly version: number;
  readonly state: () => State;
  readonly upgrade: ((old: unknown, version: number) => State) | undefined;
  readonly collections: readonly string[];
  /** By collection. */
  readonly entryUpgrades: Table<(entry: unknown) => unknown>;
  readonly migrate: Handler<unknown, Turn<unknown>, unknown> | undefined;
  readonly commands: Table<TurnHandler>;
  readonly reads: Table<TurnHandler>;
  readonly alarms: Table<TurnHandler>;
  readonly answers: Table<TurnHandler>;
  readonly effects: Table<Handler<unknown, EffectContext, unknown>>;
  /** Only a type, from which clients infer messages and replies. */
  readonly api?: Api;
}

/** Checks a definition and infers its types. */
export function defineService<
  State,
  Commands extends Handlers<Turn<State, AlarmName, AnswerName, EffectName> & Collections<NoInfer<Values>>>,
  Reads extends Handlers<ReadTurn<State> & ReadCollections<NoInfer<Values>>> | undefined,
  AlarmName extends string = never,
  AnswerName extends string = never,
  EffectName extends string = never,
  Values = unknown,
>(
  definition: Definition<State, Commands, Reads, AlarmName, AnswerName, EffectName, Values>,
): Service<State, { commands: Commands; reads: undefined extends Reads ? unknown : Reads; values: Values }> {
  const { name, release = "", version = 1, state, upgrades, migrate } = definition;
  if (upgrades && definition.upgrade) throw new TypeError("a service has upgrade and upgrades: remove one");
  const upgrade = upgrades ? upgradeByVersion(upgrades, version) : definition.upgrade;
  checkName(name, "the name of a service");
  if (Buffer.byteLength(release) > MAX_NAME) throw new TypeError(`release must have at most ${MAX_NAME} bytes`);
  if (!Number.isInteger(version) || version < 1 || version > 2 ** 30) {
    throw new TypeError("version must be an integer from 1 to 2^30");
  }
  if (version > 1 && !upgrade) throw new TypeError(`version ${version} needs an upgrade function for older states`);
  if (typeof state !== "function") throw new TypeError("state must be a function that returns a new entity's state");
  if (migrate !== undefined && typeof migrate !== "function") throw new TypeError("migrate must be a function");
  sampleInitial(state);

  const commands = table<TurnHandler>("commands", definition.commands);
  const reads = table<TurnHandler>("reads", definition.reads);
  for (const read of reads.keys()) {
    if (commands.has(read)) throw new TypeError(`${read} is in both commands and reads: remove one`);
  }
  return {
    name,
    release,
    version,
    state,
    upgrade,
    collections: Object.keys(definition.collections ?? {}).map(checkCollectionName),
    entryUpgrades: entryUpgrades(definition.collections ?? {}, version),
    migrate,
    commands,
    reads,
    alarms: table("alarms", definition.alarms),
    answers: table("answers", definition.answers),
    effects: table("effects", definition.effects),
  };
}

function checkCollectionName(name: string): string {
  const what = `the collection ${JSON.stringify(name)}`;
  if (!/^[A-Za-z][\w-]{0,63}$/.test(name)) {
    throw new TypeError(`${what} needs a name of up to 64 letters, digits, _ and -, which begins with a letter`);
  }
  if (isTurnMember(name)) throw new TypeError(`${what} would hide turn.${name}: rename it`);
  return name;
}

function upgradeByVersion<State>(upgrades: Record<number, (old: never) => State>, current: number) {
  for (const [key, convert] of Object.entries(upgrades)) {
    if (!/^[1-9]\d*$/.test(key) || Number(key) >= current || typeof convert !== "function") {
      throw new TypeError(`upgrades[${key}] must be a function for a version below ${current}`);
    }
  }
  return (old: unknown, version: number): State => {
    const convert = upgrades[version];
    if (!convert) throw new Error(`this code cannot read a state of version ${version}: add it to upgrades`);
    return convert(old as never);
  };
}

function entryUpgrades(collections: object, version: number): Service["entryUpgrades"] {
  const upgrades = Object.entries(collections).flatMap(([name, type]) =>
    type?.upgrade ? [[name, type.upgrade]] : [],
  );
  if (upgrades.length > 0 && version === 1) {
    throw new TypeError("a collection has an upgrade: raise version, so that older code refuses upgraded entries");
  }
  return table("the upgrades of collections", Object.fromEntries(upgrades));
}

function table<H>(section: string, handlers: object = {}): Table<H> {
  const entries = Object.entries(handlers);
  for (const [name, handler] of entries) {
    checkName(name, `a name in ${section}`);
    if (typeof handler !== "function") throw new TypeError(`${section}.${name} must be a function`);
  }
  return new Map(entries);
}
