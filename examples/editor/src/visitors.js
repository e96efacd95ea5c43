// The benchmark's load. A visitor edits one document for a while, and leaves when its connection closes. Unlike a page,
// it never sends its edits again, so every edit that a server loses stays lost.
import { on, once } from "node:events";
import { request } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import WebSocket from "ws";
import * as Y from "yjs";
import { pool } from "./store.js";

const [DOCUMENTS, VISITORS, EDIT_INTERVAL, LONGEST_VISIT, TIMEOUT] = [40, 120, 500, 20_000, 15_000];
const [SYNC, AUTH, STATELESS, ACK, UPDATE] = [0, 2, 5, 8, 2]; // of Hocuspocus's protocol

/** Spreads the visitors over the documents by Zipf's law. */
function rankOf(visitor) {
  const weights = Array.from({ length: DOCUMENTS }, (_, i) => 1 / (i + 1));
  let left = ((visitor + 0.5) / VISITORS) * weights.reduce((a, b) => a + b);
  return weights.findIndex((weight) => {
    left -= weight;
    return left < 0;
  });
}

async function visit(port, doc, load) {
  const socket = new WebSocket(`ws://127.0.0.1:${port}/docs/${doc.name}`, { headers: { "Drover-Key": doc.name } });
  socket.on("error", () => {});
  const timer = setTimeout(() => socket.terminate(), TIMEOUT);
  const messages = on(socket, "message", { close: ["close"] });
  const send = (...bytes) => socket.send(Buffer.from([doc.name.length, ...Buffer.from(doc.name), ...bytes]));
  async function receive(type) {
    for (;;) {
      const { value, done } = await messages.next();
      if (done) throw new Error("closed");
      if (value[0][doc.name.length + 1] === type) return value[0].subarray(doc.name.length + 3);
    }
  }
  let server;
  try {
    await once(socket, "open");
    send(AUTH, 0, 0);
    server = String(await receive(STATELESS));
    const [began, edits] = [Date.now(), new Y.Doc()];
    edits.on("update", (update) => send(SYNC, UPDATE, update.length, ...update));
    for (const end = began + Math.random() * LONGEST_VISIT; load.running && Date.now() < end; timer.refresh()) {
      const [id, sent] = [String(load.nextId++), Date.now()];
      const overtaken = Object.entries(doc.lastSent).some(([other, at]) => other !== server && at > began);
      edits.getMap().set(id, true);
      await receive(ACK);
      doc.split ||= overtaken;
      doc.lastSent[server] = sent;
      doc.acked.push({ id, server, at: Date.now() });
      await sleep(EDIT_INTERVAL);
    }
  } catch {
    if (server) load.drops.push(Date.now());
    await sleep(100);
  } finally {
    clearTimeout(timer);
    socket.terminate();
  }
}

/** Posts a request whose answer is streamed for 1 to 8 s, and reports whether all of it has arrived. */
async function longRequest(port, doc) {
  const seconds = 1 + Math.floor(Math.random() * 8);
  const options = { method: "POST", agent: false, signal: AbortSignal.timeout(seconds * 1000 + TIMEOUT) };
  const sent = request(`http://127.0.0.1:${port}/docs/${doc.name}?seconds=${seconds}`, options).end();
  sent.on("error", () => {});
  try {
    const [response] = await once(sent, "response");
    return (await text(response)) === ".".repeat(seconds);
  } catch {
    return false;
  }
}

async function lostEdits({ name, acked }) {
  const { rows } = await pool.query("SELECT state FROM documents WHERE name = $1", [name]);
  const saved = new Y.Doc();
  if (rows[0]?.state) Y.applyUpdate(saved, rows[0].state);
  return acked.filter(({ id }) => !saved.getMap().has(id)).length;
}

/** Runs an event under load, on new documents, and returns what the visitors saw. */
export async function measure(prefix, ports, event) {
  const docs = Array.from({ length: DOCUMENTS }, (_, i) => ({ name: `${prefix}-${i}`, acked: [], lastSent: {} }));
  const load = { running: true, nextId: 0, drops: [] };
  const visitors = Array.from({ length: VISITORS }, async (_, i) => {
    await sleep(Math.random() * EDIT_INTERVAL);
    while (load.running) await visit(ports[i % ports.length], docs[rankOf(i)], load);
  });
  const outcomes = [];
  const requesters = docs.map(async (doc, i) => {
    for (;;) {
      await sleep(Math.random() * 8000);
      if (!load.running) return;
      outcomes.push(await longRequest(ports[i % ports.length], doc));
    }
  });
  await sleep(5000);
  await event();
  const recent = Date.now() - 20_000;
  load.running = false;
  await Promise.all([...visitors, ...requesters]);
  await sleep(3000); // the servers save

  const acked = docs.flatMap((doc) => doc.acked);
  const lately = acked.filter(({ at }) => at > recent);
  const shares = ["a", "b", "c"].map((name) => lately.filter(({ server }) => server === name).length / lately.length);
  const gaps = docs.flatMap((doc) => doc.acked.slice(1).map(({ at }, i) => at - doc.acked[i].at));
  return {
    requests: outcomes.length,
    failed: outcomes.filter((ok) => !ok).length,
    edits: acked.length,
    split: docs.filter((doc) => doc.split).length,
    lost: (await Promise.all(docs.map(lostEdits))).reduce((a, b) => a + b),
    dropped: load.drops.length,
    "stall, ms": gaps.reduce((a, b) => Math.max(a, b), 0) - EDIT_INTERVAL,
    "busiest, last 20 s": Number((3 * Math.max(...shares)).toFixed(2)),
    "dropped, last 20 s": load.drops.filter((at) => at > recent).length,
  };
}
