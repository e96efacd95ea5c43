// The board of the benchmark size, on the TypeScript library.

import { collection, defineService, Refusal, serve } from "../../../sdk/typescript/dist/index.js";

/** @typedef {{ title: string, column: number }} Card */

/** @param {Card | undefined} card */
function existing(card) {
  if (!card) throw new Refusal("no-card");
  return card;
}

const board = defineService({
  name: "board",
  state: () => ({}),
  collections: { cards: collection() },
  commands: {
    fill(turn, /** @type {Record<string, Card>} */ cards) {
      for (const [id, card] of Object.entries(cards)) turn.cards.set(id, card);
    },
    move(turn, /** @type {{ id: string, column: number }} */ { id, column }) {
      turn.cards.set(id, { ...existing(turn.cards.get(id)), column });
    },
  },
  reads: { card: (turn, /** @type {{ id: string }} */ { id }) => existing(turn.cards.get(id)) },
});

await serve(board);
