// Gives a stored state the fields that a newer release has added to its initial state.
//
// A missing key is either new or deleted. To tell which, a state that lacks keys of the initial state is stored with
// their paths under DELETED. Handlers never see that key.

import { copyState, equal, isObject } from "../json.ts";

export const DELETED = "$drover.deleted";

/** What each function for an initial state has returned at startup, under a clock that was behind. */
const samples = new WeakMap<() => unknown, unknown>();
/** The functions that have returned two values. A die may repeat itself. */
const generating = new WeakSet<() => unknown>();
/** Changes each part of a date. A generator of ascending IDs would keep a time that is ahead. */
const CLOCK_BEHIND_MS = 400 * 86_400_000 + 3_661_001;

/** Checks an initial state, and keeps it for `isGenerated`. Today's date differs only under another clock. */
export function sampleInitial(make: () => unknown): void {
  let sample = copyState(make()); // whatever the function initialises gets the real time
  const real = Date;
  const now = () => real.now() - CLOCK_BEHIND_MS;
  globalThis.Date = new Proxy(real, {
    apply: () => new real(now()).toString(),
    construct: (_, values, target) => Reflect.construct(real, values.length > 0 ? values : [now()], target),
    get: (_, name) => (name === "now" ? now : Reflect.get(real, name)),
  });
  try {
    sample = copyState(make());
  } catch {
    // It refuses a clock that goes back. Such a generator has a new value each time.
  } finally {
    globalThis.Date = real;
  }
  samples.set(make, sample);
}

/** Reports whether `make`, which has just returned `initial`, generates values such as IDs or times. */
export function isGenerated(make: () => unknown, initial: unknown): boolean {
  if (!equal(samples.get(make), initial)) generating.add(make);
  return generating.has(make);
}

/** Reports whether one of the defaults that a state lacks is generated. */
export function lacksGenerated(state: unknown, make: () => unknown, initial: unknown, deleted: string[]): boolean {
  let found = false;
  eachMissing(state, initial, "", (path, _parent, _key, value) => {
    found ||= !deleted.includes(path) && !equal(lookUp(samples.get(make), path), value);
  });
  return found;
}

/** Removes DELETED from a stored state, and returns its paths, which are JSON pointers. */
export function takeDeleted(stored: unknown): string[] {
  if (!isObject(stored) || !Object.hasOwn(stored, DELETED)) return [];
  const paths = stored[DELETED];
  delete stored[DELETED];
  return Array.isArray(paths) ? paths.filter((path) => typeof path === "string") : [];
}

/** Adds the keys of `initial` that `state` lacks and that were not deleted. It reports whether there were any. */
export function addDefaults(state: unknown, initial: unknown, deleted: readonly string[]): boolean {
  let added = false;
  eachMissing(state, initial, "", (path, parent, key, value) => {
    if (deleted.includes(path)) return;
    Object.defineProperty(parent, key, { value, enumerable: true, writable: true, configurable: true });
    added = true;
  });
  return added;
}

/** Returns the state to store. Paths that were `deleted` before stay so, since a newer release may know them. */
export function withDeleted(state: unknown, initial: unknown, deleted: readonly string[]): unknown {
  if (!isObject(state)) return state;
  const paths = deleted.filter((path) => lookUp(state, path) === undefined);
  eachMissing(state, initial, "", (path) => paths.push(path));
  return paths.length === 0 ? state : { ...state, [DELETED]: [...new Set(paths)].sort() };
}

/** Returns the paths of `initial` that the `stored` state has, and its `upgraded` form lacks. */
export function deletedByUpgrade(stored: unknown, upgraded: unknown, initial: unknown): string[] {
  const paths: string[] = [];
  eachMissing(upgraded, initial, "", (path) => paths.push(path));
  return paths.filter((path) => lookUp(stored, path) !== undefined);
}

type Visitor = (path: string, parent: object, key: string, value: unknown) => void;

function eachMissing(state: unknown, initial: unknown, prefix: string, visit: Visitor): void {
  if (!isObject(state) || !isObject(initial)) return;
  for (const key of Object.keys(initial)) {
    const present = member(state, key);
    if (present !== undefined && !isObject(present)) continue;
    const path = `${prefix}/${key.replaceAll("~", "~0").replaceAll("/", "~1")}`;
    if (present === undefined) visit(path, state, key, initial[key]);
    else eachMissing(present, initial[key], path, visit);
  }
}

function lookUp(state: unknown, path: string): unknown {
  const steps = path.split("/").slice(1);
  return steps.map((step) => step.replaceAll("~1", "/").replaceAll("~0", "~")).reduce(member, state);
}

function member(parent: unknown, key: string): unknown {
  return isObject(parent) && Object.hasOwn(parent, key) ? parent[key] : undefined;
}
