// A service with several releases, one below each path. Its texts contain markup.

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { setTimeout } from "node:timers/promises";

export const MARKUP = "<img src=x><i>&amp;";

/** JavaScript would round this number, so the service writes it into its answers as text. */
export const SERIAL = "18446744073709551615";

interface Turn {
  command?: string;
  alarm?: string;
  answer?: string;
  message?: unknown;
  now: number;
}

function outcomeOf(release: string, { command, alarm, answer, message, now }: Turn): object {
  if (command === "total") return { reply: { total: release === "2" ? MARKUP : 5 } };
  if (command === "schedule") return { reply: null, alarms: { ship: { at: now }, bill: { at: now } } };
  if (command === "notify") return { reply: null, sends: [{ type: "nowhere", id: "x", command: "place" }] };
  if (command === "forward") return { reply: null, sends: [{ type: "order", id: message, command: "refuse" }] };
  if (command === "refuse") return { refused: { code: "closed", text: MARKUP } };
  if (command === "crash") return { failed: MARKUP };
  if (command === "stock")
    return { reply: null, writes: Array.from({ length: 25 }, (_, n) => ["items", `${MARKUP}${10 + n}`, "SERIAL"]) };
  if (command === "renew") return { reply: null, alarms: { renew: { at: message } } };
  // biome-ignore lint/suspicious/noThenProperty: the protocol names this key
  if (command === "pay") return { reply: null, effects: [{ name: "charge", then: "charged" }] };
  if (answer === "charged") return { failed: "no receipt" };
  if (release === "2") return { failed: `TypeError in ${alarm ?? command}: ${MARKUP}` };
  if (command !== "place") return { reply: null };
  return {
    reply: "placed",
    alarms: { remind: { at: now + 3_600_000, message: MARKUP } },
    append: Array.from({ length: 25 }, (_, line) => ({ line, note: MARKUP })),
    effects: message === "declined" ? [{ name: "charge", message: MARKUP }] : [],
  };
}

/** Release 2 fails most turns, and release 3 has a higher state version. Effects fail unless charges is set. */
export async function startOrders() {
  const orders = { url: "", down: false, charges: false, close: () => server.close() };
  const server = createServer(async (request, response) => {
    const call = JSON.parse(await text(request).catch(() => "{}"));
    if (orders.charges && call.op === "effect") {
      response.end(JSON.stringify({ value: "paid" }));
      return;
    }
    if (orders.down || call.op === "effect") {
      response.writeHead(500, { "content-type": "text/plain" }).end(`no database ${MARKUP}`);
      return;
    }
    if (call.entities?.some(({ id }: { id: string }) => id === "sluggish")) await setTimeout(300);
    if (call.entities?.some(({ turns }: { turns: Turn[] }) => turns[0]?.command === "audit")) await setTimeout(829);
    const release = request.url?.slice(1) ?? "";
    const version = release === "3" ? 2 : 1;
    if (call.op !== "turns") {
      response.end(JSON.stringify({ v: 1, name: "order", release: `1.${release}<i>`, version }));
      return;
    }
    const usual = { note: MARKUP, serial: "SERIAL", items: [{ value: "tea" }], tags: {} };
    const entities = call.entities.map(({ turns: [turn] }: { turns: [Turn] }) => {
      const outcome = outcomeOf(release, turn);
      const state = turn.command === "fill" ? [...Array(Number(turn.message)).fill(0), "end"] : usual;
      return { turns: [outcome], ...("failed" in outcome ? {} : { version, state }) };
    });
    response.end(JSON.stringify({ entities }).replaceAll('"SERIAL"', SERIAL));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  orders.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return orders;
}
