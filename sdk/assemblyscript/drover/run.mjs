// Usage: node run.mjs TEST.wasm
// Runs each exported function whose name starts with "test", in an instance of its own.

import { readFileSync } from "node:fs";
import { test } from "node:test";

const module = new WebAssembly.Module(readFileSync(process.argv[2]));
const tests = WebAssembly.Module.exports(module).filter(({ name }) => name.startsWith("test"));
if (tests.length === 0) throw new Error(`${process.argv[2]} exports no function whose name starts with "test"`);

for (const { name } of tests) {
  test(name, (t) => {
    const log = (_level, start, length) => t.diagnostic(Buffer.from(exports.memory.buffer, start, length).toString());
    const { exports } = new WebAssembly.Instance(module, { drover: { log } });
    exports._initialize();
    exports[name]();
  });
}
