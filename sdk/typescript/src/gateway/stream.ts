// Relays the subscriptions of one browser. Each waits until its latest value has been read before it takes the next,
// so a slow page leaves its entries in the log, and skips answers of its watches.

import { pause } from "../client/call.ts";
import type { Client } from "../client/client.ts";
import { stringify } from "../json.ts";
import { failureOf } from "./failures.ts";
import type { Usage } from "./limits.ts";
import { type Access, checkBinding, checkLogin, hash, type Input, positionOf, resolve } from "./rules.ts";
import { HEARTBEAT_MS, type StreamEvent } from "./wire.ts";

/** The next stream presents the browser's current cookies. */
const LIFETIME_MS = 60_000;
/** Refusals and notices do not wait for the page. The stream ends if they leave more than this many bytes unread. */
const MAX_NOTICES = 4 << 20;
const RETRY_MS = 1000;

interface Context {
  client: Client;
  access: Access;
  /** Asks the application again. */
  authorize: () => Promise<Access>;
  usage: Usage;
  maxSubscriptions: number;
  log: (error: unknown) => void;
  /** Ends the stream. */
  end: AbortController;
}

type Event = Omit<StreamEvent, "id">;

export function openStream(subscriptions: Input[], context: Context): ReadableStream<Uint8Array> {
  const { client, access, usage, maxSubscriptions, log, end } = context;
  const { signal } = end;
  const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>({
    start: (controller) => signal.addEventListener("abort", () => controller.terminate()),
  });
  const stop = () => end.abort();
  const writer = writable.getWriter();
  writer.closed.catch(stop);
  const write = (text: string) => pause(LIFETIME_MS, [signal], writer.write(Buffer.from(`${text}\n\n`)).catch(stop));
  const format = ({ id }: Input, event: Event) => `data: ${JSON.stringify({ id, ...event })}`;
  const send = (to: Input, event: Event) => write(format(to, event));

  let unread = 0;
  async function notify(to: Input, event: Event): Promise<void> {
    if (unread > MAX_NOTICES) return stop();
    const text = format(to, event);
    unread += text.length;
    await write(text);
    unread -= text.length;
  }

  async function relay(to: Input): Promise<void> {
    const login = checkLogin(access, to);
    const { type, id, command, message } = resolve(access, to);
    await send(to, { login, binding: checkBinding(access, to, id) });
    const entity = client.entity(type, id);
    const options = { signal, onDisconnect: () => notify(to, { disconnected: "the service is unavailable" }) };
    if (to.op === "watch") {
      const onRefused = (error: unknown) => notify(to, { refused: failureOf(error, log) });
      for await (const value of entity.watch(command, message, { ...options, onRefused }))
        await send(to, { value: stringify(value) });
      return;
    }
    if (to.after === "end") {
      const { last, cursor = String(last) } = await entity.readLog({ before: "end", limit: 1, signal });
      to.after = cursor;
      await send(to, { after: cursor });
    }
    const entries = entity.follow({
      ...options,
      after: positionOf(to.after),
      onTrimmed: (trimmed) => notify(to, { trimmed }),
      onEdited: (edited) => notify(to, { edited }),
    });
    for await (const entry of entries) {
      to.after = entry.cursor;
      await send(to, { after: entry.cursor, value: stringify(entry) });
    }
  }

  /** A subscription waits for capacity that another stream holds, which may be the one that this stream replaces. */
  async function subscribe(to: Input, index: number): Promise<void> {
    const full = `a user may have ${maxSubscriptions} subscriptions: end some`;
    if (index >= maxSubscriptions) return send(to, { failure: { status: 429, kind: "overloaded", text: full } });
    while (!signal.aborted) {
      let disconnected = full;
      if (usage.subscriptions < maxSubscriptions) {
        usage.subscriptions++;
        try {
          return await relay(to);
        } catch (error) {
          const failure = failureOf(error, log);
          if (failure.status !== 503) return await send(to, { failure });
          disconnected = failure.text;
        } finally {
          usage.subscriptions--;
        }
      }
      await send(to, { disconnected });
      await pause(RETRY_MS, [signal]);
    }
  }

  /** Describes all that the stream takes from an Access. */
  function grants(of: Access): string {
    const targets = subscriptions.map((subscription) => {
      try {
        return stringify(resolve(of, subscription));
      } catch {
        return "";
      }
    });
    return hash(of.user, ...targets);
  }

  /** Returns when the access has changed, or the lifetime is over. The browser's next request learns the reason. */
  async function supervise(): Promise<void> {
    const granted = grants(access);
    const deadline = performance.now() + LIFETIME_MS;
    do {
      void write(":");
      await pause(HEARTBEAT_MS, [signal]);
    } while (!signal.aborted && performance.now() < deadline && grants(await context.authorize()) === granted);
  }

  supervise().then(stop, stop);
  Promise.all(subscriptions.map(subscribe)).catch(stop);
  return readable;
}
