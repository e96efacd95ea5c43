import { test } from "node:test";

let broken = false;

/** step is a test that goes on from the one before it in its file. */
export function step(name: string, run: () => Promise<void>) {
  test(name, async (t) => {
    if (broken) return t.skip("an earlier step has failed");
    broken = true;
    await run();
    broken = false;
  });
}
