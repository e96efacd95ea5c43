import assert from "node:assert/strict";
import { test } from "node:test";
import { defineService } from "../src/index.ts";
import { runEffect, runTurns } from "../src/service/run.ts";
import { connect, MockNode, reply } from "./mock.ts";

const trace = { traceparent: "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", tracestate: "a=1" };

test("sampled calls are sent singly with their trace, and an invalid one is left out", async (t) => {
  const node = await MockNode.start(t, reply(1));
  let current = trace;
  const entity = connect(t, [node], { trace: (headers) => Object.assign(headers, current) }).entity("t", "a");
  await Promise.all(Array.from({ length: 20 }, () => entity.ask("add", 1)));
  current = { ...trace, traceparent: `${trace.traceparent}\n` };
  await entity.ask("add", 1);
  assert.deepEqual(
    node.seen.map(({ headers }) => [headers.traceparent, headers.tracestate]),
    [...Array(20).fill(Object.values(trace)), [undefined, undefined]],
  );
});

test("turns and effects get their own trace", async () => {
  const service = defineService({
    name: "t",
    state: () => ({}),
    commands: { see: (turn) => `${turn.traceparent} ${turn.tracestate}` },
    effects: { see: (_, effect) => `${effect.traceparent} ${effect.tracestate}` },
  });
  const want = Object.values(trace).join(" ");
  const turn = { command: "see", now: 0 };
  const answer = runTurns(service, "t", [{ id: "a", epoch: 1, turns: [{ ...turn, ...trace }, turn] }], () => {});
  assert.deepEqual(JSON.parse(answer).entities[0].turns, [{ reply: want }, { reply: "undefined undefined" }]);
  const effect = await runEffect(service, { type: "t", id: "a", name: "see", key: "k", ...trace });
  assert.deepEqual(JSON.parse(effect), { value: want });
});
