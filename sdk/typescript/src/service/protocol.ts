// The wire format between a node and a service. docs/services/protocol.md specifies it.

import type { LogEntry } from "./definition.ts";

export const PROTOCOL_VERSION = 1;
export const MAX_BODY = 8 << 20;
export const MAX_STATE = 1 << 20;
export const MAX_ENTRY = 1 << 20;
export const MAX_APPENDS = 10_000;
export const MAX_EFFECT_LOG = 4 << 20;
export const MAX_NAME = 200;
export const MAX_KEY = 512;
export const MAX_COLLECTIONS = 64;
export const MAX_READS = 10_000;
export const MAX_WRITES = 100_000;
export const MAX_ROUNDS = 256;
/** Limits what a turn reads from collections, what it writes, and what it replaces. */
export const MAX_TURN_BYTES = 4 << 20;
/** Once an answer has this size, each entity gets no more than its first turn. */
export const FULL_ANSWER = 4 << 20;
/** The answer in which `drover entity upgrade` takes one step. */
export const UPGRADE = "$drover.upgrade";
/** The answer in which the code only reads a state. */
export const CHECK = "$drover.check";

export interface UpgradeStep {
  collection: string;
  keys: string[];
  /** Asks about the defaults of the collections without an upgrade too. */
  defaults?: boolean;
}

/** In the reply to an UpgradeStep: the other collections are read as they are stored. */
export const NO_DEFAULTS = "*";

interface TraceInput {
  traceparent?: string;
  tracestate?: string;
}

export interface TurnInput extends TraceInput {
  command?: string;
  alarm?: string;
  answer?: string;
  message?: unknown;
  now: number;
  key?: string;
  nonce?: string;
  context?: unknown;
}

export interface EntityInput {
  id: string;
  epoch: number;
  version?: number;
  state?: unknown;
  next?: number;
  collections?: Record<string, CollectionInput>;
  turns: TurnInput[];
}

export interface CollectionInput {
  count: number;
  entries?: [string, unknown][];
  absent?: string[];
  ranges?: { from?: string; to?: string }[];
}

export interface Need {
  collection: string;
  keys?: string[];
  from?: string;
  to?: string;
  limit?: number;
  reverse?: boolean;
}

export type Write = [collection: string, key: string, value?: unknown];

export interface EffectInput extends TraceInput {
  type: string;
  id: string;
  name: string;
  message?: unknown;
  key: string;
  timeout?: number;
  attempt?: number;
  log?: LogEntry[];
}

export interface Send {
  type: string;
  id: string;
  command: string;
  message: unknown;
  then?: string;
  context?: unknown;
}

export interface Effect {
  name: string;
  message: unknown;
  then?: string;
  context?: unknown;
  id?: string;
  attempts?: number;
  log?: { after: number };
}

export interface Outcome {
  reply?: unknown;
  refused?: { code: string; text: string };
  keep?: boolean;
  bad?: string;
  failed?: string;
  alarms?: Record<string, { at: number; message: unknown } | null>;
  sends?: Send[];
  tells?: Send[];
  effects?: Effect[];
  cancel?: string[];
  delete?: boolean;
  append?: unknown[];
  trim?: number;
  writes?: Write[];
}

export interface EntityResult {
  version?: number;
  state?: unknown;
  turns: Outcome[];
}

/** Returns `name` if the node accepts it as the name of a command, an alarm, an effect or a code. */
export function checkName(name: string, what: string): string {
  if (typeof name !== "string" || name === "" || Buffer.byteLength(name) > MAX_NAME) {
    throw new TypeError(`${what} must be a string of 1 to ${MAX_NAME} bytes`);
  }
  return name;
}

/** Returns the name of the handler for an alarm, which may have an item, as in "remind:7". */
export function alarmHandler(handlers: ReadonlyMap<string, unknown>, alarm: string): string {
  let name = alarm;
  while (!handlers.has(name) && name.includes(":")) name = name.slice(0, name.lastIndexOf(":"));
  return name;
}

/** Returns `id` if it is a valid entity ID. */
export function checkId(id: string): string {
  if (typeof id !== "string" || id === "" || Buffer.byteLength(id) > 1024 || /\p{Surrogate}/u.test(id)) {
    throw new TypeError("an entity ID must be a string of 1 to 1024 bytes of UTF-8");
  }
  return id;
}
