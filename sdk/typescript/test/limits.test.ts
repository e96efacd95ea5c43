import assert from "node:assert/strict";
import { test } from "node:test";
import { collection, defineService, FailedError } from "../src/index.ts";
import { TestKit } from "../src/testing.ts";

const range = (count: number) => Array.from({ length: count }, (_, i) => i);
const tooLarge = { code: "too-large" };

const doc = defineService({
  name: "doc",
  version: 2,
  state: () => ({ text: "", tags: [0] }),
  upgrade: () => ({ text: "x".repeat(2 << 20), tags: [] }),
  collections: { items: collection<{ tags: number[] }>() },
  commands: {
    write: (turn, size: number) => void Object.assign(turn.state, { text: "x".repeat(size) }),
    tag: (turn, count: number) => void Object.assign(turn.state, { tags: range(count) }),
    item: (turn, count: number) => turn.items.set("a", { tags: range(count) }),
    arm(turn, count: number) {
      for (const i of range(count)) turn.setAlarm(`ring:${i}`, turn.now + 1);
    },
    load: (turn, size: number) => turn.setAlarm("ring:0", turn.now + 1, "x".repeat(size)),
    tell: (turn, size: number) => turn.tell("other", "a", "take", "x".repeat(size)),
    send: (turn, size: number) => turn.send("other", "a", "take", 1, { answer: "done", context: "x".repeat(size) }),
    reply: (_, size: number) => "x".repeat(size),
  },
  alarms: { ring: () => {} },
  answers: { done: () => {} },
});

test("the kit refuses what a node refuses", async () => {
  const kit = new TestKit(doc, { indexes: { doc: [{ by: ["tags"] }, { on: "items", by: ["tags"] }] } });
  const entity = kit.entity(doc, "a");
  for (const [command, most, error] of [
    ["write", (1 << 20) - 22, tooLarge],
    ["load", (4 << 20) - 14, tooLarge],
    ["arm", 1000, tooLarge],
    ["tell", (5 << 20) - 256 - 12, tooLarge],
    ["send", (16 << 10) - 2, FailedError],
    ["item", 100, tooLarge],
  ] as const) {
    await entity.ask(command, most);
    await assert.rejects(entity.ask(command, most + 1), error, command);
  }
  await assert.rejects(entity.ask("reply", 8 << 20), FailedError);
  await entity.ask("write", 0);
  await assert.rejects(entity.ask("tag", 101), tooLarge);
  assert.deepEqual([entity.state?.tags, Object.keys(entity.alarms).length], [[0], 1000]);
  entity.seed({ text: "", tags: range(101) });
  await entity.ask("tag", 102);
});

test("a state that an upgrade takes above the limit may shrink, but not grow", async () => {
  const entity = new TestKit(doc).entity(doc, "a");
  entity.seed({}, 1);
  await entity.ask("tag", 1);
  await assert.rejects(entity.ask("tag", 2), tooLarge);
  await entity.ask("write", (2 << 20) - 1);
});
