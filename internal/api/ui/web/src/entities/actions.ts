// Changing states, and retrying and skipping work.

import type { Action } from "../actions";
import { Problem, request, url } from "../api";
import { refresh } from "../live";
import type { Entity, EntityName, PastState, Retried, Stuck, Work } from "../views";
import { count, list } from "../words";
import type { Draft } from "./drafts";
import { pathOf, shortId } from "./names";
import { indent, unescapeBidi } from "./verbatim";

const RETRY = "A retry is always safe. Work that fails again stays parked, and is retried within a minute.";

const SKIPS: Record<Work["kind"], string> = {
  alarm: "The alarm is cancelled, and its handler never runs.",
  answer: "The reply to the Send or effect is discarded, and its handler never runs.",
  effect: "The effect is refused with the code “skipped”, although an earlier attempt may have succeeded.",
  send: "The receiver refuses the Send with the code “skipped”, or returns its reply if it has already applied it.",
};

const RUNNING = "An attempt is running now. The skip does not undo it, so it may still complete.";

const nameOf = (entity: EntityName, work: Work) => `${work.kind} ${work.number} of ${entity.type} ${shortId(entity)}`;

export function retry(entity: EntityName, work: Work): Action {
  return {
    verb: "Retry",
    title: `Retry ${nameOf(entity, work)}`,
    effects: [`The next attempt at ${work.name} starts now.`, RETRY],
    path: `cluster/${pathOf(entity)}/retry?work=${work.number}`,
  };
}

/** skip bypasses the receiver of a Send only if that has left an earlier skip unconfirmed. */
export function skip(entity: EntityName, work: Work): Action {
  // A finished Send or effect passes its number on to its answer, which a late skip would discard.
  const guard = work.kind === "send" || work.kind === "effect" ? "&unanswered=1" : "";
  const path = `cluster/${pathOf(entity)}/skip?work=${work.number}${guard}`;
  if (work.status === "skipping") {
    return {
      verb: "Force the skip",
      title: `Force the skip of ${nameOf(entity, work)}`,
      effects: [`The Send is refused with the code “skipped”, without waiting for ${work.to}.`],
      risk: "The receiver may have applied the Send, and the sender will treat it as refused.",
      path: `${path}&force=1`,
    };
  }
  return {
    verb: "Skip",
    title: `Skip ${nameOf(entity, work)}`,
    effects: [
      SKIPS[work.kind],
      ...(work.kind === "effect" && work.status === "running" ? [RUNNING] : []),
      `This cannot be undone. Skip ${work.name} only if it can never succeed.`,
    ],
    path,
    async send() {
      const { status } = await request(path, { method: "POST" });
      return status === 202 ? `The skip is recorded, and waits for ${work.to} to confirm it.` : undefined;
    },
  };
}

export function retryAll({ type, work, entities }: Stuck["totals"][number]): Action {
  const path = url`cluster/stuck/retry?type=${type}`;
  return {
    verb: "Retry all",
    title: `Retry all stuck work of ${type}`,
    effects: [`This retries ${count(work, "item")} of ${count(entities, "entity", "entities")} now.`, RETRY],
    path,
    async send() {
      const silent = new Set<string>();
      let retried = 0;
      let after = "";
      do {
        const response = await request(after ? path + url`&after=${after}` : path, { method: "POST" });
        const page: Retried = await response.json();
        for (const { node } of page.silentNodes) silent.add(`node ${node}`);
        for (const entity of page.silentEntities) silent.add(`entity ${shortId(entity)}`);
        retried += page.work;
        after = page.next;
      } while (after);
      if (!silent.size) return undefined;
      return `Retried ${count(retried, "item")}, but got no reply from ${list([...silent])}. Try again later.`;
    },
  };
}

const REST_STAYS = "Its alarms, pending work and log stay as they are.";

const NO_STATE = "none"; // the etag of an entity that has no state

/** change sends a request that an etag guards, and explains a conflict in the dashboard's terms. */
async function change(path: string, init: RequestInit, undone: string, hint: string): Promise<undefined> {
  await request(path, init).catch((error) => {
    refresh();
    if (!(error instanceof Problem) || error.status !== 409) throw error;
    const why = error.code === "conflict" ? `The state has changed meanwhile, so nothing was ${undone}.` : undefined;
    throw new Problem(error.status, why ?? error.message, hint, false, error.code);
  });
}

/** putState sends the text as it was typed, which must be JSON. To parse it would round large integers. */
export function putState(entity: Entity, draft: Draft, saved: () => void): Action {
  const path = `cluster/${pathOf(entity)}`;
  // If the editor has shown a newer state, the operator may overwrite that one, but no later one.
  const { etag = "" } = entity;
  const stale = etag !== draft.etag;
  const state = unescapeBidi(draft.text, entity.state ?? "");
  const body = `{"state":${state},"version":${draft.version ?? 0},"ifMatch":${JSON.stringify(etag || NO_STATE)}}`;
  return {
    verb: stale ? "Overwrite" : "Save",
    title: `Replace the state of ${entity.type} ${shortId(entity)}`,
    effects: [
      REST_STAYS,
      ...(entity.exists && entity.version !== draft.version
        ? [`Your text is saved as version ${draft.version}, but the present state has version ${entity.version}.`]
        : []),
      "A service's code reads the state first, and refuses one that it cannot read. Unknown fields, wrong types in " +
        "TypeScript, and any state while the service is down are still saved.",
    ],
    preview: draft.text,
    risk: stale ? "This discards the changes that were made since you began to edit." : undefined,
    path,
    async send() {
      const hint = "Your text is kept. Close this dialog to compare it with the present state.";
      await change(path, { method: "PUT", body }, "saved", hint);
      saved();
      return undefined;
    },
  };
}

export function revert(entity: Entity, { number, state }: PastState): Action {
  const path = `cluster/${pathOf(entity)}/revert${url`?number=${number}&if_match=${entity.etag || NO_STATE}`}`;
  return {
    verb: "Revert",
    title: `Revert ${entity.type} ${shortId(entity)} to state ${number}`,
    effects: ["All later changes to the state and its entries are undone. Sends and effects are not.", REST_STAYS],
    get preview() {
      return state && indent(state);
    },
    path,
    send: () =>
      change(path, { method: "POST" }, "reverted", "Close this dialog to see the present state and history."),
  };
}
