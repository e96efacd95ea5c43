import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { parse, stringify } from "../src/json.ts";
import { parseSecrets } from "../src/service/secrets.ts";

interface Case {
  name: string;
  request: unknown;
  or?: Case["answer"];
  answer?: { entities?: { version?: number; state?: unknown; turns?: Record<string, unknown>[] }[] };
}

/** Removes what sdk/conformance/README.md says that a comparison ignores. */
function comparable(answer: Case["answer"]) {
  for (const entity of answer?.entities ?? []) {
    if (!entity.turns) continue;
    if (entity.turns.at(-1)?.delete) delete entity.state;
    if (entity.state === undefined) delete entity.version;
    for (const turn of entity.turns) for (const key of ["bad", "failed"]) if (key in turn) turn[key] = "";
  }
  return answer;
}

test("the conformance service passes all cases, logs stacks, and ends on SIGTERM", async (t) => {
  const env = { ...process.env, HOST: "", PORT: "0", DROVER_SECRET_FILE: "" };
  const service = spawn(process.execPath, ["conformance/service.js"], { env });
  t.after(() => service.kill("SIGKILL"));
  let log = "";
  service.stderr.on("data", (chunk) => {
    log += chunk;
  });
  const ended = once(service, "close");
  const [line] = await Promise.race([once(createInterface(service.stdout), "line"), ended]);
  const url = /^listening on (http:\/\/127\.0\.0\.1:\d+)$/.exec(line)?.[1] ?? assert.fail(log);

  for (const { name, request, answer, or } of parse(readFileSync("../conformance/cases.json", "utf8")) as Case[]) {
    const response = await fetch(url, { method: "POST", body: stringify(request) });
    const text = await response.text();
    assert.equal(response.ok, answer !== undefined, `${name}: ${text}`);
    if (!answer) continue;
    const got = comparable(parse(text) as Case["answer"]);
    if (!isDeepStrictEqual(got, comparable(or))) assert.deepEqual([name, got], [name, comparable(answer)]);
  }
  service.kill("SIGTERM");
  assert.deepEqual(await ended, [0, null]);
  assert.match(log, /"fail" of conformance "a" failed: Error: boom\n +at .*service\.js/);
});

test("secret files are read as the node reads them", () => {
  for (const { name, base64, secrets } of JSON.parse(readFileSync("../conformance/secrets.json", "utf8"))) {
    assert.deepEqual(parseSecrets(Buffer.from(base64, "base64")) ?? [], secrets, name);
  }
});
