// Turns the events of a subscription into an iteration.

import { RefusedError, TrimmedError } from "../errors.ts";
import type { StreamEvent, Subscription } from "../gateway/wire.ts";
import { parse } from "../json.ts";
import { errorOf } from "./request.ts";
import type { Session } from "./session.ts";
import type { Tabs } from "./tabs.ts";

interface StreamOptions {
  /** Ends the iteration, without an error. */
  signal?: AbortSignal | undefined;
  /** Is called whenever a connection is lost or cannot be made. A watch then yields its answer again. */
  onDisconnect?: (reason: string) => void;
}

export interface WatchOptions extends StreamOptions {
  /** Gets each refusal of the read, and the watch goes on. Without it, the iteration throws the refusal. */
  onRefused?: (error: RefusedError) => void;
}

export interface FollowOptions extends StreamOptions {
  /** Begins after this position or cursor, or after the present "end". By default, with the oldest entry. */
  after?: number | string | undefined;
  /** Is told that the entries before `first` are gone, and the iteration goes on. Without it, that throws. */
  onTrimmed?: (first: number) => void;
  /** Is told when an operator changes the entity. At the start, of the latest such time. */
  onEdited?: (at: number) => void;
}

/** A subscription pauses while about this many characters wait for its consumer. */
const MAX_BACKLOG = 4 << 20;
const sizeOf = (event: StreamEvent) => 100 + (event.value?.length ?? 0);

export async function* subscribe(
  session: Session,
  tabs: Tabs,
  subscription: Subscription,
  options: WatchOptions & FollowOptions,
): AsyncGenerator<unknown, void> {
  const { signal, onDisconnect, onRefused, onTrimmed, onEdited } = options;
  if (session.unusable) throw session.unusable;
  // It takes no binding: a new subscription shows the entity that the name stands for now, and later calls follow it.
  subscription.login = session.bound(subscription).login;
  const backlog: StreamEvent[] = [];
  let size = 0;
  let wake = () => {};
  let unsubscribe: (() => void) | undefined;
  function pause(): void {
    unsubscribe?.();
    unsubscribe = undefined;
    wake();
  }
  function deliver(event: StreamEvent): void {
    session.learn(subscription, event);
    if (subscription.op === "watch" && event.value && backlog.at(-1)?.value)
      size -= sizeOf(backlog.pop() as StreamEvent);
    // The newest event does not count, or one large answer would end every stream that repeats it.
    if (size > MAX_BACKLOG || event.failure) pause();
    backlog.push(event);
    size += sizeOf(event);
    wake();
  }

  // Each new stream repeats these. The answer is a value or a refusal.
  const last: { answer?: string; trimmed?: number; edited?: number } = {};
  signal?.addEventListener("abort", pause);
  try {
    while (!signal?.aborted) {
      const event = backlog.shift();
      if (!event) {
        await new Promise<void>((resolve) => {
          wake = resolve;
          unsubscribe ??= tabs.subscribe(subscription, deliver);
        });
        continue;
      }
      size -= sizeOf(event);
      const { failure, disconnected, refused, trimmed, edited, value } = event;
      if (failure) throw errorOf(failure);
      if (disconnected) last.answer = undefined;
      if (disconnected) onDisconnect?.(disconnected);
      const refusal = refused && `refused ${JSON.stringify(refused)}`;
      if (refused && refusal !== last.answer) {
        if (!onRefused) throw errorOf(refused);
        last.answer = refusal;
        onRefused(new RefusedError(refused.code ?? "", refused.text));
      }
      if (trimmed && trimmed !== last.trimmed) {
        if (!onTrimmed) throw new TrimmedError(trimmed);
        last.trimmed = trimmed;
        onTrimmed(trimmed);
      }
      if (edited && edited !== last.edited) {
        last.edited = edited;
        onEdited?.(edited);
      }
      if (!value || value === last.answer) continue;
      if (subscription.op === "watch") last.answer = value;
      yield event.after ? Object.defineProperty(parse(value), "cursor", { value: event.after }) : parse(value);
    }
  } finally {
    signal?.removeEventListener("abort", pause);
    pause();
  }
}
