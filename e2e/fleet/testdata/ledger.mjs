// A ledger records the numbers of its writes, starting at the last one that its client saw acknowledged. Each reply
// therefore shows exactly which writes took effect since then, and the state stays small.

import { defineService, serve } from "../../../sdk/typescript/dist/index.js";

/** @typedef {{ number: number, acknowledged: number, padding: string }} Write */

await serve(
  defineService({
    name: "ledger",
    state: () => ({ numbers: [0], padding: "" }),
    commands: {
      write({ state }, /** @type {Write} */ { number, acknowledged, padding }) {
        state.numbers = [...state.numbers.slice(Math.max(0, state.numbers.indexOf(acknowledged))), number];
        state.padding = padding;
        return state.numbers;
      },
    },
  }),
);
