// A chat room that takes a counter's messages, so that benchmarks can drive it. Each add posts 200 bytes to its log.

import { defineService, serve } from "@droverhq/drover";

const text = "x".repeat(200);

const chat = defineService({
  name: "counter",
  state: () => ({ earlier: 0 }),
  commands: {
    add: (turn) => turn.append({ at: turn.now, text }) - turn.state.earlier,
    /** Posts messages that do not count. */
    fill(turn, /** @type {number} */ n) {
      for (let i = 0; i < n; i++) turn.append({ at: turn.now, text });
      turn.state.earlier += n;
    },
  },
  reads: { get: ({ nextPosition, state }) => nextPosition - 1 - state.earlier },
});

await serve(chat);
