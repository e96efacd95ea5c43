// The counter that benchmarks compare with the built-in one. Run it with `node counter.js`.

import { defineService, serve } from "@droverhq/drover";

const counter = defineService({
  name: "counter",
  state: () => ({ value: 0 }),
  commands: {
    add({ state }, /** @type {number} */ n) {
      state.value += n;
      return state;
    },
  },
  reads: { get: ({ state }) => state },
});

await serve(counter);
