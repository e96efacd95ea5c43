// Runs services and workers in a unit test: in memory, without a node, and on a clock that the test moves.

import type { Arguments, CommandName, ReplyOf, ValuesOf } from "./api.ts";
import { BadRequestError, FailedError, RefusedError } from "./errors.ts";
import { parse, stringify } from "./json.ts";
import type { Match, Query } from "./query.ts";
import { checkKey, packValue } from "./service/collection.ts";
import { takeDeleted } from "./service/defaults.ts";
import type { Answer, EffectContext, LogEntry, Service } from "./service/definition.ts";
import { indexByName } from "./service/endpoint.ts";
import {
  checkId,
  type Effect,
  type EntityResult,
  type Need,
  type Outcome,
  type Send,
  type TurnInput,
} from "./service/protocol.ts";
import { errorText, runEffect, runTurns } from "./service/run.ts";
import { pack, unpack } from "./service/stored.ts";
import { TestEntries } from "./testentries.ts";
import { checkChange, find, type Index, type Indexed } from "./testindex.ts";
import { checkLimits } from "./testlimits.ts";
import { fitsAnEffect, TestLog } from "./testlog.ts";

export { type HandlerResult, type HandlerRun, WorkerKit, type WorkerKitOptions } from "./testworker.ts";

export type { Index };

const MAX_STEPS = 100_000;

export interface TestKitOptions {
  /** The time at the start, in milliseconds since 1970. */
  now?: number;
  /** Replacements for effects, by name. The others run as they are. */
  effects?: Record<string, { run(message: unknown, context: EffectContext): unknown }["run"]>;
  /** The indexes of node.toml, by the name of the service. A write that exceeds a limit of one is refused. */
  indexes?: Record<string, readonly Index[]>;
}

export interface TestEntity<S extends Service> {
  /** Runs a command, and then all Sends, tells, effects and due alarms that follow. It throws as a client does. */
  ask<Name extends CommandName<S>>(
    command: Name,
    ...rest: Arguments<S, Name, { key?: string }>
  ): Promise<ReplyOf<S, Name>>;
  /** A copy of the stored state, or undefined if there is none. */
  readonly state: ReturnType<S["state"]> | undefined;
  /** The times of the alarms that are set, by name. */
  readonly alarms: Record<string, number>;
  /** A copy of the entries of the log. */
  readonly log: LogEntry[];
  /** Stores a state, such as one of an older version. */
  seed(state: unknown, version?: number): void;
  /** Returns a copy of a collection, in key order. */
  entries<Name extends keyof ValuesOf<S> & string>(collection: Name): Map<string, ValuesOf<S>[Name]>;
  /** Adds entries to a collection. A new entity also gets its initial state. */
  seedEntries<Name extends keyof ValuesOf<S> & string>(
    collection: Name,
    entries: Iterable<readonly [string, ValuesOf<S>[Name]]>,
  ): void;
}

interface Entity {
  deletions: number;
  /** The effects that have not run yet. */
  effects: Set<Effect>;
  log: TestLog;
  entries: TestEntries;
  service: Service;
  id: string;
  stored: { version: number; text: string } | undefined;
  alarms: Map<string, { at: number; message: unknown }>;
  keys: Map<string, { request: string; outcome: Outcome }>;
}

/** Each service hosts the entity type that has its name. Work that a node would park makes the kit throw. */
export class TestKit {
  /** All Sends and tells so far. Those for a type that is not in the kit are only recorded. */
  readonly sent: { type: string; id: string; command: string; message: unknown }[] = [];
  /** All effects so far. */
  readonly effects: { type: string; id: string; name: string; message: unknown }[] = [];

  readonly #services: Map<string, Service>;
  readonly #indexes: Map<string, readonly Index[]>;
  readonly #entities = new Map<string, Entity>();
  readonly #queue: (() => void | Promise<void>)[] = [];
  #now: number;
  #turns = 0;
  #lastStep: Promise<unknown> = Promise.resolve();

  constructor(
    services: Service | readonly Service[],
    { now = Date.UTC(2030, 0), effects = {}, indexes = {} }: TestKitOptions = {},
  ) {
    const all = [services].flat();
    for (const name of Object.keys(effects)) {
      if (!all.some((service) => service.effects.has(name))) throw new TypeError(`no service has the effect ${name}`);
    }
    this.#services = indexByName(
      all.map((service) => ({ ...service, effects: new Map([...service.effects, ...Object.entries(effects)]) })),
    );
    this.#indexes = new Map(Object.entries(indexes));
    for (const name of this.#indexes.keys()) {
      if (!this.#services.has(name)) throw new TypeError(`indexes names ${name}, which is not in this kit`);
    }
    this.#now = now;
  }

  get now(): number {
    return this.#now;
  }

  entity<S extends Service>(service: S, id: string): TestEntity<S> {
    const entity = this.#find(service.name, checkId(id));
    if (!entity) throw new TypeError(`${service.name} is not in this kit: pass it to new TestKit()`);
    const declared = (name: string) => {
      if (!service.collections.includes(name)) throw new TypeError(`${service.name} has no collection ${name}`);
      return name;
    };
    return {
      ask: (command, ...[message = {}, options]) =>
        this.#inOrder(() => this.#ask(entity, command, message, options?.key)) as Promise<never>,
      get state() {
        const state = entity.stored && parse(entity.stored.text);
        takeDeleted(state);
        return unpack(state) as never;
      },
      get alarms() {
        return Object.fromEntries(Array.from(entity.alarms, ([name, { at }]) => [name, at]));
      },
      get log() {
        return entity.log.between(0, entity.log.next);
      },
      seed(state, version = service.version) {
        entity.stored = { version, text: stringify(pack(state, undefined)) };
      },
      entries: (name) =>
        new Map(entity.entries.all(declared(name)).map(([key, value]) => [key, unpack(value) as never])),
      seedEntries(name, entries) {
        entity.entries.apply(Array.from(entries, ([key, value]) => [declared(name), checkKey(key), packValue(value)]));
        entity.stored ??= { version: service.version, text: stringify(pack(service.state(), undefined)) };
      },
    };
  }

  /** Answers a query as a node with that index would. It throws if a value exceeds a limit of the index. */
  find(service: Service, index: Index, query: Query = {}): Match[] {
    const { on } = index;
    if (on && !service.collections.includes(on)) throw new TypeError(`${service.name} has no collection ${on}`);
    const items = [...this.#entities.values()].flatMap(({ service: { name }, id, stored, entries }): Indexed[] => {
      if (name !== service.name || !stored) return [];
      return on ? entries.all(on).map(([key, value]) => ({ id, key, value })) : [{ id, value: parse(stored.text) }];
    });
    return find(index, items, query);
  }

  /** Moves the clock forward, and runs each alarm on the way at its time. */
  async advance(ms: number): Promise<void> {
    if (!Number.isSafeInteger(ms) || ms < 0) throw new TypeError("advance takes a whole number of milliseconds");
    await this.#inOrder(() => this.#settle(this.#now + ms));
  }

  #inOrder<T>(step: () => Promise<T>): Promise<T> {
    const result = this.#lastStep.then(step, step);
    this.#lastStep = result;
    return result;
  }

  #find(type: string, id: string): Entity | undefined {
    const service = this.#services.get(type);
    if (!service) return undefined;
    const address = JSON.stringify([type, id]);
    const entity = this.#entities.get(address) ?? {
      service,
      id,
      stored: undefined,
      deletions: 0,
      effects: new Set<Effect>(),
      log: new TestLog(),
      entries: new TestEntries(),
      alarms: new Map(),
      keys: new Map(),
    };
    this.#entities.set(address, entity);
    return entity;
  }

  async #ask(entity: Entity, command: string, message: unknown, key: string | undefined): Promise<unknown> {
    const request = stringify({ command, message }, "the command");
    const known = key === undefined ? undefined : entity.keys.get(key);
    if (known && known.request !== request) throw new BadRequestError("the key has been used for another message");
    const outcome = known?.outcome ?? this.#turn(entity, { command, message, key });
    if (key !== undefined) entity.keys.set(key, { request, outcome });
    await this.#settle(this.#now);
    if (outcome.refused) throw new RefusedError(outcome.refused.code, outcome.refused.text);
    return outcome.reply;
  }

  /** Runs and commits a turn. It throws if the turn is bad or fails. */
  #turn(entity: Entity, input: Omit<TurnInput, "now">): Outcome {
    const { service, id, stored } = entity;
    const nonce = `turn-${++this.#turns}`;
    let cause: unknown;
    const onError = (error: unknown) => {
      cause = error;
    };
    const result = entity.entries.call((collections) => {
      const turns = [
        {
          ...input,
          context: structuredClone(input.context),
          message: parse(stringify(input.message, "message")),
          now: this.#now,
          nonce,
        },
      ];
      const state = stored && { version: stored.version, state: parse(stored.text) };
      const request = { id, epoch: 1, next: entity.log.next, collections, turns, ...state };
      const answer = runTurns(service, service.name, [request], onError, true);
      return (parse(answer) as { entities: [EntityResult | { need: Need[] }] }).entities[0];
    });
    const [outcome] = result.turns as [Outcome];
    if (outcome.bad !== undefined) throw new BadRequestError(outcome.bad);
    if (outcome.failed !== undefined) throw new FailedError(outcome.failed, { cause });
    const text = result.state === undefined ? "" : stringify(result.state);
    checkLimits(entity, result);
    for (const index of this.#indexes.get(service.name) ?? []) {
      if (!index.on) checkChange(index, id, stored && parse(stored.text), result.state);
      for (const [name, key, value] of outcome.writes ?? []) {
        if (name === index.on) checkChange(index, id, entity.entries.get(name, key), value);
      }
    }
    entity.entries.check(outcome.writes ?? []);
    entity.log.apply(outcome);
    entity.entries.apply(outcome.writes ?? []);
    if (text) entity.stored = { version: service.version, text };
    this.#schedule(entity, outcome);
    return outcome;
  }

  #schedule(entity: Entity, outcome: Outcome): void {
    if (outcome.delete) {
      entity.stored = undefined;
      entity.entries = new TestEntries();
      entity.alarms.clear();
      entity.deletions++;
    }
    const { deletions } = entity;
    const { next } = entity.log;
    const answer = ({ then: name, context }: Send | Effect, message: Answer) => {
      if (name === undefined) return;
      this.#queue.push(() => {
        // A delete discards the answers to earlier turns.
        if (entity.deletions === deletions) this.#turn(entity, { answer: name, message, context });
      });
    };
    for (const [name, alarm] of Object.entries(outcome.alarms ?? {})) {
      if (alarm) entity.alarms.set(name, alarm);
      else entity.alarms.delete(name);
    }
    for (const send of [...(outcome.sends ?? []), ...(outcome.tells ?? [])]) {
      this.#queue.push(() => this.#deliver(send, (result) => answer(send, result)));
    }
    for (const effect of entity.effects) if (outcome.cancel?.includes(effect.id ?? "")) entity.effects.delete(effect);
    for (const effect of outcome.effects ?? []) {
      entity.effects.add(effect);
      this.#queue.push(async () => answer(effect, await this.#effect(entity, effect, next)));
    }
  }

  async #effect(entity: Entity, effect: Effect, next: number): Promise<Answer> {
    if (!entity.effects.delete(effect)) return { refused: { code: "cancelled", text: "the effect was cancelled" } };
    const log = entity.log.between(effect.log?.after ?? next, next);
    if (!fitsAnEffect(log)) return { refused: { code: "too-large", text: "an effect can get 4 MiB of the log" } };
    const request = { type: entity.service.name, id: entity.id, name: effect.name, message: effect.message };
    const key = `effect-${this.effects.push(request)}`;
    for (let attempt = 1; ; attempt++) {
      try {
        return parse(await runEffect(entity.service, { ...request, key, attempt, log })) as Answer;
      } catch (error) {
        if (!effect.attempts) throw error;
        if (attempt === effect.attempts) return { refused: { code: "gave-up", text: errorText(error) } };
      }
    }
  }

  #deliver({ type, id, command, message }: Send, answer: (message: Answer) => void): void {
    this.sent.push({ type, id, command, message });
    const receiver = this.#find(type, id);
    if (!receiver) return;
    const { reply, refused } = this.#turn(receiver, { command, message });
    answer(refused ? { refused } : { value: reply });
  }

  /** Runs all queued work, and the alarms up to the time `until`. */
  async #settle(until: number): Promise<void> {
    for (let steps = 0; steps < MAX_STEPS; steps++) {
      const work = this.#queue.shift() ?? this.#nextAlarm(until);
      if (!work) {
        this.#now = until;
        return;
      }
      await work();
    }
    throw new Error(`the entities are still busy after ${MAX_STEPS} steps: look for a loop of Sends or alarms`);
  }

  #nextAlarm(until: number): (() => void) | undefined {
    let first: { entity: Entity; alarm: string; at: number; message: unknown } | undefined;
    for (const entity of this.#entities.values()) {
      for (const [alarm, { at, message }] of entity.alarms) {
        if (at <= until && (!first || at < first.at)) first = { entity, alarm, at, message };
      }
    }
    if (!first) return undefined;
    const { entity, alarm, at, message } = first;
    return () => {
      this.#now = Math.max(this.#now, at);
      entity.alarms.delete(alarm);
      this.#turn(entity, { alarm, message });
    };
  }
}
