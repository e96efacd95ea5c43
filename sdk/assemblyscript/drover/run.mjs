// Usage: node run.mjs TEST.wasm
// Runs each exported function whose name starts with "test", in an instance of its own.

import { readFileSync } from "node:fs";
import { test } from "node:test";

const module = new WebAssembly.Module(readFileSync(process.argv[2]));
const tests = WebAssembly.Module.exports(module).filter(({ name }) => name.startsWith("test"));
if (tests.length === 0) throw new Error(`${process.argv[2]} exports no function whose name starts with "test"`);

/** Starts the test kit's call of one turn, and continues it if that turn is stopped. */
function resume({ drover_resume }) {
  if (!drover_resume) throw new Error('a test of collections needs this line: export * from "./drover/exports";');
  try {
    drover_resume();
  } catch (trap) {
    if (drover_resume() === 0n) throw trap;
  }
}

for (const { name } of tests) {
  test(name, (t) => {
    const log = (_level, start, length) => t.diagnostic(Buffer.from(exports.memory.buffer, start, length).toString());
    const { exports } = new WebAssembly.Instance(module, {
      drover: { log },
      runner: { resume: () => resume(exports) },
    });
    exports._initialize();
    exports[name]();
  });
}
