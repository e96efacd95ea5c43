import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { createServer } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import {
  createHandler,
  createListener,
  defineService,
  parseJSON,
  Refusal,
  RetryAfter,
  type Schema,
  serve,
  stringifyJSON,
  type Turn,
  validated,
} from "../src/index.ts";
import { runTurns } from "../src/service/run.ts";

type State = Record<string, unknown>;
type Step = (turn: Turn<State>) => unknown;

/** Runs the steps as the commands of one batch, on a new entity. */
function run(...steps: Step[]): { state?: State; turns: Record<string, unknown>[] } {
  const commands = Object.fromEntries(steps.entries()) as Record<string, never>;
  const service = defineService({ name: "t", state: (): State => ({}), commands });
  const turns = steps.map((_, i) => ({ command: String(i), now: 0 }));
  return JSON.parse(runTurns(service, "t", [{ id: "a", epoch: 1, turns }], () => {})).entities[0];
}

const set =
  (key: string, value: unknown): Step =>
  ({ state }) => {
    state[key] = value;
  };

test("integers are exact, and other numbers and strings stay as they are", () => {
  const text =
    '{"__proto__":-9007199254740993,"a":[9007199254740991,0.12345678901234568,1e+17,"\\" 12345678901234567890"]}';
  const value = parseJSON(text) as State;
  assert.deepEqual(Object.values(value), [
    -(2n ** 53n + 1n),
    [2 ** 53 - 1, 0.12345678901234568, 1e17, '" 12345678901234567890'],
  ]);
  assert.equal(stringifyJSON(value), text);
  assert.equal(parseJSON("9007199254740992"), 2n ** 53n);
});

test("a value that JSON cannot hold fails its own turn, with its path", () => {
  const cycle: unknown[] = [];
  cycle.push(cycle);
  for (const [value, problem] of [
    [Number.NaN, /^state\.x is NaN/],
    [{ "a b": [1 / 0] }, /^state\.x\["a b"\]\[0\] is Infinity/],
    [[undefined], /^state\.x\[0\] is undefined/],
    [new WeakMap(), /^state\.x is an instance of WeakMap/],
    [new (class Tags extends Set {})(), /instance of Tags/],
    [new Date(Number.NaN), /is an invalid Date/],
    [() => {}, /is a function/],
    [cycle, /contains itself/],
  ] as const) {
    const { state, turns } = run(set("a", 1), set("x", value), set("b", 2), () => value);
    assert.deepEqual(state, { a: 1, b: 2 });
    assert.match(String(turns[1]?.failed), problem);
    assert.match(String(turns[3]?.failed), /^reply/);
  }
});

test("a turn in a batch sees the state that storage would give it", () => {
  const shared = { n: 0 };
  const { state, turns } = run(
    (turn) => {
      turn.state = { a: shared, b: shared, gone: undefined, small: 1n };
      return shared;
    },
    ({ state }) => {
      (state.a as typeof shared).n++;
      return ["gone" in state, typeof state.small];
    },
  );
  assert.deepEqual(state, { a: { n: 1 }, b: { n: 0 }, small: 1, "$drover.types": { small: "bigint" } });
  assert.deepEqual(turns, [{ reply: { n: 0 } }, { reply: [false, "bigint"] }]);
});

test("the names that objects inherit are ordinary keys in a state", () => {
  const { state, turns } = run(
    ({ state }) => typeof state.constructor,
    set("__proto__", { a: 1 }),
    ({ state }) => state.a,
  );
  assert.equal(JSON.stringify(state), '{"__proto__":{"a":1}}');
  assert.deepEqual(turns, [{ reply: "undefined" }, { reply: null }, { reply: null }]);
});

test("mistakes in a handler fail clearly and keep nothing", () => {
  const later: Step = async ({ state }) => {
    state.a = 1;
    throw new Error("this rejection must not end the process");
  };
  for (const [step, problem] of [
    [later, /must be synchronous/],
    [(turn) => turn.setAlarm("ring", 1), /"ring" has no handler: add it to alarms/],
    [(turn) => turn.send("t", "", "add"), /entity ID/],
    [(turn) => turn.send("t", "a", "add", 1, { answer: "done" }), /add it to answers/],
    [() => assert.fail(new Refusal("")), /code of a refusal/],
  ] as [Step, RegExp][]) {
    const { state, turns } = run(step);
    assert.equal(state, undefined);
    assert.match(String(turns[0]?.failed), problem);
  }
  const reads = { pop: ({ state }: { state: readonly number[] }) => (state as number[]).pop() };
  const service = defineService({ name: "t", state: () => [1], commands: {}, reads });
  const entity = { id: "a", epoch: 1, turns: [{ command: "pop", now: 0 }] };
  assert.match(
    runTurns(service, "t", [entity], () => {}),
    /"failed":"pop is a read/,
  );
  assert.throws(() => defineService({ name: "t", version: 2, state: () => 0, commands: {} }), /needs an upgrade/);
});

test("an entity's turns stop once the answer has 4 MiB", () => {
  assert.equal(run(...Array(5).fill(() => "é".repeat(1 << 20))).turns.length, 2);
});

test("a schema or a function rejects a message as bad", () => {
  const issues = [{ message: "too small", path: [{ key: "lines" }, 0] }];
  const schema: Schema<unknown, never> = Object.assign(() => {}, { "~standard": { validate: () => ({ issues }) } });
  const steps = [
    validated(schema, () => 1),
    validated(
      () => assert.fail("no"),
      () => 1,
    ),
    validated(String, (_, s) => s),
  ];
  assert.deepEqual(run(...(steps as Step[])).turns, [{ bad: "lines.0: too small" }, { bad: "no" }, { reply: "null" }]);
});

const DESCRIBE = '{"v":1,"op":"describe","type":"t"}';
const empty = defineService({ name: "t", state: () => 0, commands: {} });
const post = (body: string, headers = {}, url = "http://127.0.0.1/") =>
  new Request(url, { method: "POST", body, headers });

test("a call needs a fresh signature by one of the secrets", async () => {
  const handle = createHandler(empty, { secrets: ["old", "new"] });
  const now = Math.floor(Date.now() / 1000);
  const sign = (secret: string, t = now, body = DESCRIBE) =>
    `t=${t},s=${"0".repeat(64)},s=${createHmac("sha256", secret).update(`${t}.${body}`).digest("hex")}`;
  const status = async (header: string) => (await handle(post(DESCRIBE, { "Drover-Call": header }))).status;
  for (const header of [sign("old"), sign("new")]) assert.equal(await status(header), 200);
  for (const header of [
    "",
    "t=x",
    `t=${now},s=00`,
    sign("other"),
    sign("new", now - 400),
    sign("new", now + 400),
    sign("new", now, "{}"),
  ]) {
    assert.equal(await status(header), 401, header);
  }
});

test("invalid requests get their status", async () => {
  const handle = createHandler([empty], { secrets: [] });
  for (const [request, status] of [
    [post(DESCRIBE), 200],
    [post("{"), 400],
    [post('{"v":1,"op":"turns","type":"t","entities":[{"id":"a","turns":[null]}]}'), 400],
    [post(DESCRIBE, { Origin: "http://localhost:3000" }), 403],
    [post(DESCRIBE.replace('"t"', '"u"')), 404],
    [new Request("http://127.0.0.1/"), 405],
    [post(" ".repeat((8 << 20) + 1)), 413],
  ] as const) {
    assert.equal((await handle(request)).status, status);
  }
});

test("close lets an open call finish", async () => {
  const gate = new EventEmitter();
  const wait = () => {
    gate.emit("entered");
    return once(gate, "open");
  };
  const service = defineService({ name: "t", state: () => 0, commands: {}, effects: { wait } });
  const server = await serve(service, { host: "127.0.0.1", port: 0, quiet: true, secrets: [] });
  const response = fetch(post('{"v":1,"op":"effect","type":"t","id":"a","name":"wait","key":"k"}', {}, server.url));
  await once(gate, "entered");
  const closed = server.close();
  gate.emit("open", 7);
  assert.equal((await response).headers.get("Connection"), "close");
  assert.equal(await (await response).text(), '{"value":[7]}');
  await closed;
});

test("a listener reports a body that middleware has already read", { timeout: 5000 }, async (t) => {
  const listener = createListener(empty, { secrets: [] });
  const server = createServer((request, response) => text(request).then(() => listener(request, response)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const response = await fetch(post(DESCRIBE, {}, `http://127.0.0.1:${(server.address() as AddressInfo).port}`));
  assert.equal(response.status, 500);
  assert.match(await response.text(), /body parser/);
});

test("a fetch handler reports a body that middleware has already read", async () => {
  const request = post(DESCRIBE, {});
  await request.text();
  assert.match(await (await createHandler(empty, { secrets: [] })(request)).text(), /body parser/);
});

test("a server that closes delivers the whole result of its last effect", { timeout: 60_000 }, async () => {
  const value = "x".repeat(8_000_000); // more than a socket takes at once
  for (const closesFirst of [true, false]) {
    const effects = {
      async large(): Promise<string> {
        await null;
        if (closesFirst) void server.close(120_000);
        else setImmediate(() => server.close(120_000));
        return value;
      },
    };
    const service = defineService({ name: "t", state: () => ({}), commands: {}, effects });
    const server = await serve(service, { port: 0, quiet: true, signals: false, secrets: [] });
    const body = JSON.stringify({ v: 1, op: "effect", type: "t", id: "a", name: "large", key: "k" });
    const answer = await (await fetch(server.url, { method: "POST", body })).text();
    assert.equal(answer.length, JSON.stringify({ value }).length);
    await server.close();
  }
});

test("a burst of connections does not wait for a turn each", async (t) => {
  let turns = 0;
  const service = defineService({
    name: "t",
    state: () => ({}),
    commands: { work: () => ++turns },
    effects: { count: () => turns },
  });
  const server = await serve(service, { port: 0, quiet: true, signals: false });
  t.after(() => server.close());
  const open = () => connect(Number(new URL(server.url).port), "127.0.0.1");
  const post = (request: object, connection: string) => {
    const body = JSON.stringify({ v: 1, type: "t", ...request });
    return `POST / HTTP/1.1\r\nHost: x\r\nConnection: ${connection}\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
  };

  const busy = open();
  const turn = post(
    { op: "turns", entities: [{ id: "a", epoch: 1, turns: [{ command: "work", now: 0 }] }] },
    "keep-alive",
  );
  busy.on("data", () => busy.write(turn)).write(turn);
  await once(busy, "data");
  const calls = Array.from({ length: 100 }, open);
  for (const call of calls) call.write(post({ op: "effect", id: "a", name: "count", key: "k" }, "close"));
  const answers = await Promise.all(calls.map((call) => text(call)));
  await once(busy, "data"); // turns go on
  busy.destroy();
  const latest = Math.max(...answers.map((answer) => Number(/"value":(\d+)/.exec(answer)?.[1])));
  assert.ok(latest < 10, `${latest} turns ran before the last effect`);
});

test("RetryAfter reads every form of the header, in any time zone", (t) => {
  const zone = process.env.TZ;
  t.after(() => {
    if (zone === undefined) delete process.env.TZ;
    else process.env.TZ = zone;
  });
  process.env.TZ = "Asia/Tokyo";
  t.mock.method(Date, "now", () => Date.UTC(2026, 2, 1));
  const dates = ["Sun, 01 Mar 2026 00:00:30 GMT", "Sunday, 01-Mar-26 00:00:30 GMT", "Sun Mar  1 00:00:30 2026"];
  for (const value of ["30", ...dates]) {
    for (const header of [value, `${value}, ${value}`, `5, ${value}`]) {
      assert.equal(new RetryAfter(header).wait, 30_000, header);
    }
  }
  for (const header of [null, "", "soon", "-1"]) assert.equal(new RetryAfter(header).wait, 0);
  assert.equal(new RetryAfter("9".repeat(400)).wait, 3_600_000);
});
