import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { failureText } from "../src/client/call.ts";
import { Transport, type TransportOptions } from "../src/client/transport.ts";
import { Client } from "../src/index.ts";
import { connect, MockNode, reply } from "./mock.ts";

const dir = mkdtempSync(join(tmpdir(), "drover-tls-"));
after(() => rmSync(dir, { recursive: true }));
const [caFile, keyFile] = [join(dir, "cert.pem"), join(dir, "key.pem")];
const request = "req -x509 -nodes -newkey ed25519 -subj /CN=test -addext subjectAltName=IP:127.0.0.1";
execFileSync("openssl", [...request.split(" "), "-out", caFile, "-keyout", keyFile], { stdio: "pipe" });
const tls = { cert: readFileSync(caFile), key: readFileSync(keyFile) };

test("with caFile, commands go to the owner and watches run over HTTPS", async (t) => {
  const owner = await new MockNode(tls).listen(t, reply("owner"));
  const seed = await new MockNode(tls).listen(t, reply("seed"));
  const map = { shards: 1, nodes: [{ name: "a", http: owner.address }], owners: [0], epochs: [1], durable: true };
  seed.map = owner.map = reply(map);
  const entity = connect(t, [seed], { caFile, direct: true }).entity("t", "a");
  const signal = AbortSignal.timeout(20_000);
  while ((await entity.ask("get", {}, { signal })) !== "owner"); // until the map has arrived

  seed.answers((response) => response.writeHead(200, { "Content-Type": "text/event-stream" }).write("data: 7\n\n"));
  const watch = entity.watch("get");
  assert.equal((await watch.next()).value, 7);
  await watch.return();
});

test("a failed handshake sends nothing, and names the next step", async (t) => {
  const [secure, plain] = [await new MockNode(tls).listen(t, reply(1)), await MockNode.start(t, reply(1))];
  const cases: [TransportOptions, RegExp][] = [
    [{ addresses: `https://${secure.address}` }, /set caFile/],
    [{ addresses: `https://${plain.address}`, ca: tls.cert }, /serves plain HTTP/],
  ];
  for (const [options, text] of cases) {
    const transport = new Transport(options);
    t.after(() => transport.close());
    const result = await transport.exchange(transport.anyPeer(), { method: "GET", path: "/" }).result;
    assert(result.kind === "lost" && !result.sent);
    assert.match(failureText(result), text);
  }
});

test("an unusable caFile is rejected at once", () => {
  assert.throws(() => new Client({ addresses: "a:1", caFile: keyFile }), /has no certificate/);
  assert.throws(() => new Client({ addresses: "a:1", caFile: join(dir, "missing") }), /ENOENT/);
  assert.throws(() => new Client({ addresses: "http://a:1", caFile }), /plain HTTP/);
  assert.throws(() => new Client({ addresses: "a:1", caFile, ca: tls.cert }), /either ca or caFile/);
});
