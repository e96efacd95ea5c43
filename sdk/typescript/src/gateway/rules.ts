// Applies a user's rules to what a page has sent. Nothing of the page reaches the client without passing through here.

import { createHash } from "node:crypto";
import type { FindOptions } from "../client/find.ts";
import { automaticKey } from "../client/keys.ts";
import { isObject } from "../json.ts";
import type { IndexValue } from "../query.ts";
import { Rejection } from "./failures.ts";

/** What one user may do. */
export interface Access {
  /** Names the tenant and the user. A page stays bound to it, and it separates idempotency keys and limits. */
  user: string;
  types: Record<string, TypeRule | false | undefined>;
}

export interface TypeRule {
  /** Returns the ID for the page's name of an entity, or nothing to refuse it. A name has no ":" and no "/". */
  id?: (name: string) => string | false | null | undefined;
  /** The commands that the page may send. */
  ask?: readonly string[];
  /** The reads that it may watch. */
  watch?: readonly string[];
  /** Whether it may read and follow the log. */
  log?: boolean;
  /** The indexes that it may query, each with the prefix of the IDs and the values of its first fields. */
  find?: Record<string, { prefix: string; equal?: readonly IndexValue[] }>;
  /** Becomes the member `caller` of each message, which must then be an object. */
  caller?: unknown;
}

/** An unchecked request or subscription. */
export type Input = Record<string, unknown>;

const NAME = /^[^:/\p{Cc}\p{Surrogate}]{0,128}$/u;

const forbidden = (what: string, name: unknown) =>
  new Rejection(403, `no rule of the gateway allows ${what} "${typeof name === "string" ? name.slice(0, 128) : ""}"`);

function own<T>(members: Record<string, T> | undefined, name: unknown): T | undefined {
  return members && typeof name === "string" && Object.hasOwn(members, name) ? members[name] : undefined;
}

export const hash = (...parts: string[]): string =>
  createHash("sha256").update(JSON.stringify(parts)).digest("hex").slice(0, 32);

function ruleOf(access: Access, type: unknown): TypeRule {
  const rule = own(access.types, type);
  if (!rule) throw forbidden("the type", type);
  return rule;
}

/** Checks an ask, a watch or a read of the log, and returns what to send. */
export function resolve(access: Access, { op, type, name, command, message = {} }: Input) {
  const rule = ruleOf(access, type);
  if (typeof name !== "string" || !NAME.test(name)) {
    throw new Rejection(400, 'a name has at most 128 characters, without ":", "/" and control characters');
  }
  const id = rule.id?.(name);
  if (!id || typeof id !== "string") throw forbidden("the name", name);
  const target = { type: type as string, id, command: "", message: undefined as unknown };
  if (op !== "ask" && op !== "watch") {
    if (rule.log !== true) throw forbidden("the log of", type);
    return target;
  }
  if (!Array.isArray(rule[op]) || typeof command !== "string" || !rule[op].includes(command))
    throw forbidden(`the page to ${op}`, command);
  return { ...target, command, message: withCaller(message, rule.caller) };
}

/** Returns the hash of the user. It rejects a page that began with another. */
export const checkLogin = ({ user }: Access, input: Input): string => unchanged(input.login, hash("login", user));

/** Returns the hash of the user and an ID. It rejects a page whose name stood for another. */
export const checkBinding = ({ user }: Access, input: Input, id: string): string =>
  unchanged(input.binding, hash("binding", user, id));

function unchanged(sent: unknown, current: string): string {
  if ((sent ?? current) !== current) throw new Rejection(401, "the login has changed: reload the page");
  return current;
}

/** Go matches the members of JSON regardless of case, so every spelling is reserved. */
function withCaller(message: unknown, caller: unknown): unknown {
  if (isObject(message) && Object.keys(message).some((member) => /^caller$/i.test(member))) {
    throw new Rejection(400, 'only the gateway sets "caller": remove it from the message');
  }
  if (caller === undefined) return message;
  if (!isObject(message)) throw new Rejection(400, 'the message must be an object, so that it can have "caller"');
  return { ...message, caller };
}

/** Returns a key that no other user can produce. It has the automatic form, so a read stores no record. */
export function keyOf({ user }: Access, key: unknown): string {
  if (typeof key !== "string" || key === "" || key.length > 255)
    throw new Rejection(400, "a key has 1 to 255 characters");
  return automaticKey(hash("key", user, key).replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-"));
}

export function positionOf(value: unknown): string | undefined {
  if (value === undefined) return undefined;
  if (typeof value !== "object" && /^(end|\d{1,20}(-\w{1,64})?)$/.test(String(value))) return String(value);
  throw new Rejection(400, 'a place in a log is a position, a cursor or "end"');
}

export function limitOf(value: unknown = 100): number {
  if (typeof value === "number" && Number.isInteger(value) && value >= 1 && value <= 1000) return value;
  throw new Rejection(400, "limit must be from 1 to 1000");
}

/** The page can only narrow the rule's range. A node rejects an `after` that lies outside of it. */
export function queryOf(
  access: Access,
  { type, index, equal = [], from, before, after = "", limit }: Input,
): FindOptions {
  const range = own(ruleOf(access, type).find, index);
  if (!range) throw forbidden("the index", index);
  if (typeof range.prefix !== "string")
    throw new Rejection(500, 'the rule of an index needs a prefix: "" allows all IDs');
  if (!Array.isArray(equal) || typeof after !== "string")
    throw new Rejection(400, "equal must be an array, and after a string");
  return {
    prefix: range.prefix,
    equal: [...(range.equal ?? []), ...equal],
    from,
    before,
    after,
    limit: limitOf(limit),
  } as FindOptions;
}

/** Returns the last part of an ID, if the page reaches the entity under that name. */
export function nameOf(access: Access, type: string, id: string): string | undefined {
  const name = id.split(/[:/]/).at(-1) ?? "";
  return NAME.test(name) && ruleOf(access, type).id?.(name) === id ? name : undefined;
}
