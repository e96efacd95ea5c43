// A shopping cart. Each ID is one durable entity: the node stores its state, and runs its commands one at a time.

import { BadMessage, defineService, Refusal, validated } from "@droverhq/drover";

const EXPIRY_MS = 30 * 60_000;

// A schema of Zod, Valibot or ArkType can take the place of these two functions.
function parseItem(message: unknown): { item: string } {
  const { item } = Object(message);
  if (typeof item !== "string" || item === "") throw new BadMessage('"item" must be a name, such as "tea"');
  return { item };
}

function parseLine(message: unknown): { item: string; count: number } {
  const { count } = Object(message);
  if (!Number.isSafeInteger(count)) throw new BadMessage('"count" must be an integer');
  return { ...parseItem(message), count };
}

export const cart = defineService({
  name: "__NAME__",
  state: () => ({ items: {} as Record<string, number> }),

  // If the state changes its form, raise the version, and convert each older one: { 1: (old: OldCart) => ... }.
  // A state of a version that is not listed is refused.
  version: 1,
  upgrades: {},

  commands: {
    add: validated(parseLine, (turn, { item, count }) => {
      if (count < 1) throw new Refusal("bad-count", "the count must be at least 1");
      turn.state.items[item] = (turn.state.items[item] ?? 0) + count;
      turn.setAlarm("expire", turn.now + EXPIRY_MS);
      return turn.state.items;
    }),

    remove: validated(parseItem, (turn, { item }) => {
      if (!(item in turn.state.items)) throw new Refusal("not-in-cart", "the item is not in the cart");
      delete turn.state.items[item];
      turn.setAlarm("expire", turn.now + EXPIRY_MS);
      return turn.state.items;
    }),

    checkout(turn) {
      if (Object.keys(turn.state.items).length === 0) throw new Refusal("empty", "the cart is empty");
      turn.delete();
      return turn.state.items;
    },
  },

  reads: {
    items: ({ state }) => state.items,
  },

  alarms: {
    expire: (turn) => turn.delete(),
  },
});
