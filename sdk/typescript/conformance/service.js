// The service that sdk/conformance/cases.json tests. It is JavaScript, so that `node service.js` needs no build.

import { once } from "node:events";
import { BadMessage, collection, defineService, Refusal, RetryAfter, serve } from "@droverhq/drover";

/** @typedef {{ count: number | bigint, notes: string[] }} State */

/** @param {unknown} message */
function int64(message) {
  if (typeof message === "bigint" && BigInt.asIntN(64, message) === message) return message;
  if (typeof message === "number" && Number.isSafeInteger(message)) return BigInt(message);
  throw new BadMessage("want an integer of 64 bits");
}

/** @param {unknown} message */
function string(message) {
  if (typeof message === "string") return message;
  throw new BadMessage("want a string");
}

/**
 * @param {State} state
 * @param {unknown} amount
 */
function add(state, amount) {
  state.count = BigInt(state.count) + int64(amount);
  return state.count;
}

/**
 * @typedef {import("@droverhq/drover").Collection<unknown>} Collection
 * @typedef {{ items: Collection, others: Collection, cards: Collection, decks: Collection }} Entries
 * @typedef {Entries & { delete(): void }} Collections
 * @typedef {{ op: string, other?: boolean, key?: string, keys: string[], value: unknown, limit: number }} Operation
 */

/**
 * @param {Collections} turn
 * @param {Operation} operation
 */
function operate(turn, { op, other, key = "", keys, value, ...range }) {
  const entries = other ? turn.others : turn.items;
  switch (op) {
    case "get":
      return [entries.get(key)].filter((found) => found !== undefined);
    case "many":
      return Object.fromEntries(entries.getMany(keys));
    case "count":
      return entries.count();
    case "range":
      return entries.range(range);
    case "set":
      return entries.replace(key, value);
    case "delete":
      return entries.delete(key);
    case "bump": {
      const card = /** @type {{ n: number }} */ (turn.cards.get(key) ?? { n: 0 });
      return turn.cards.set(key, { ...card, n: card.n + 1 });
    }
    case "rebuild":
      turn.cards.get(key);
      return turn.cards.set(key, { n: 0 });
    case "deal": {
      const rest = /** @type {{ n: number }[]} */ (turn.decks.get(key)).slice(1);
      for (const card of rest) card.n++;
      return turn.decks.set(key, rest);
    }
    case "renew":
      turn.cards.get(key);
      return turn.cards.replace(key, { n: 0 });
    case "forget":
      /** @type {{ n: number }} */ (turn.cards.get(key)).n++;
      return null;
    case "destroy":
      return turn.delete();
    default:
      throw op === "fail" ? new Error("boom") : new Refusal("no", "refused", { keep: op === "keep" });
  }
}

/**
 * @param {unknown} turn
 * @param {Operation[]} operations
 */
function operateAll(turn, operations) {
  return operations.map((operation) => operate(/** @type {Collections} */ (turn), operation) ?? null);
}

/** @param {{ n?: number, old?: number }} card */
function upgradeCard(card) {
  if (card.old !== undefined) return { n: card.old };
  return card.n !== undefined && card.n < 0 ? { n: card.n - 1 } : Object.fromEntries(Object.entries(card).reverse());
}

let waiting = 0;

const conformance = defineService({
  name: "conformance",
  release: "1",
  version: 2,
  state: () => /** @type {State} */ ({ count: 0, notes: [] }),
  upgrades: { 1: (/** @type {{ n: number | bigint }} */ old) => ({ count: old.n, notes: [] }) },
  collections: {
    items: collection(),
    others: collection(),
    decks: collection(),
    cards: collection({ upgrade: upgradeCard }),
  },
  migrate({ notes }, turn) {
    while (notes.at(-1)?.startsWith("move:")) turn.items.set(string(notes.pop()).slice(5), true);
  },
  commands: {
    entries: operateAll,
    add: ({ state }, amount) => add(state, amount),
    note: ({ state }, note) => state.notes.push(string(note)),
    info: ({ id, now, key = "", epoch, isNew }) => ({ id, now, key, epoch, new: isNew }),
    stamp: (turn) => turn.turnId,
    refuse({ state }) {
      add(state, 1);
      throw new Refusal("no", "refused");
    },
    keep({ state }) {
      add(state, 1);
      throw new Refusal("no", "refused", { keep: true });
    },
    fail(turn) {
      add(turn.state, 1);
      turn.state.notes.push("failing");
      turn.tell("other", "a", "add", 1);
      throw new Error("boom");
    },
    arm: (turn, at) => turn.setAlarm("ring", Number(int64(at)), 7),
    disarm: (turn) => turn.cancelAlarm("ring"),
    send: (turn, id) => turn.send("other", string(id), "add", 1, { answer: "sent" }),
    tell: (turn, id) => turn.tell("other", string(id), "add", 1),
    charge: (turn, amount) => turn.effect("charge", int64(amount), { answer: "sent" }),
    plan(turn) {
      turn.setAlarm("ring:7", 5, 7);
      turn.cancelAlarm("ring:8");
      turn.send("other", "b", "add", 1, { answer: "sent", context: "s" });
      turn.cancelEffect("old");
      turn.effect("charge", 1, { answer: "sent", context: "e", id: "new", timeout: 2000, attempts: 3 });
      turn.effect("charge", 2, { answer: "sent", retryDelay: 1500 });
    },
    delete: (turn) => turn.delete(),
    post: (turn, text) => turn.append(string(text)),
    unpost(turn) {
      turn.append("lost");
      throw new Refusal("no", "refused");
    },
    trim(turn, position) {
      turn.trim(Number(int64(position)));
      return turn.nextPosition;
    },
    recall: (turn, after) => turn.effect("recall", 0, { answer: "sent", logAfter: Number(int64(after)) }),
  },
  reads: { get: ({ state }) => state.count, peek: operateAll },
  alarms: { ring: ({ state }, amount) => void add(state, amount) },
  answers: {
    sent({ state, context }, { value, refused }) {
      if (context) state.notes.push(string(context));
      if (refused) state.notes.push(refused.code);
      else add(state, value);
    },
  },
  effects: {
    async wait(_, { signal }) {
      waiting++;
      await once(signal, "abort");
      waiting--;
      throw signal.reason;
    },
    attempt: (_, { attempt }) => attempt,
    recall: (_, { log }) => log,
    waiting: () => waiting,
    later(ms) {
      throw new RetryAfter(Number(ms), "busy");
    },
    nan: () => Number.NaN,
    charge(message) {
      const amount = int64(message);
      if (amount < 0n) throw new Error("cannot charge a negative amount");
      if (amount === 0n) throw new Refusal("zero", "nothing to charge");
      return 2n * amount;
    },
  },
});

await serve(conformance);
