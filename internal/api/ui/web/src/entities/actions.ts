// Changing states, and retrying and skipping work.

import type { Action } from "../actions";
import { Problem, problemOf, request, url } from "../api";
import { refresh } from "../live";
import type { Entity, EntityName, Imported, PastState, Retried, Stuck, Work } from "../views";
import { count, list, sentence } from "../words";
import type { Draft } from "./drafts";
import { pathOf, shortId } from "./names";
import { compact, indent } from "./verbatim";

const RETRY = "A retry is always safe. Work that fails again stays parked, and is retried within a minute.";

const SKIPS: Record<Work["kind"], string> = {
  alarm: "The alarm is cancelled, and its handler never runs.",
  answer: "The reply to the Send or effect is discarded, and its handler never runs.",
  effect: "The effect is refused with the code “skipped”, although an earlier attempt may have succeeded.",
  send: "The receiver refuses the Send with the code “skipped”, or returns its reply if it has already applied it.",
};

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
    effects: [SKIPS[work.kind], `This cannot be undone. Skip ${work.name} only if it can never succeed.`],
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

/** create stores a state only if the entity has none. A put without an etag would replace any state. */
async function create({ type, escapedId }: EntityName, state: string, version?: number) {
  // The etag matches no state. Without one, an import refuses the state null.
  const fields = JSON.stringify({ escapedId, version, etag: "none" });
  const body = `{"state":${compact(state)},${fields.slice(1)}\n`;
  const response = await request(url`cluster/data/${type}/import`, { method: "POST", body });
  const { failures }: Imported = await response.json();
  const [failure] = failures;
  if (failure) throw new Problem(409, failure.detail, "Nothing has changed.", false, failure.outcome);
}

/** putState sends the text as it was typed, which must be JSON. To parse it would round large integers. */
export function putState(entity: Entity, draft: Draft, saved: () => void): Action {
  const path = `cluster/${pathOf(entity)}`;
  // If the editor has shown a newer state, the operator may overwrite that one, but no later one.
  const { etag = "" } = entity;
  const stale = etag !== draft.etag;
  const body = `{"state":${draft.text},"version":${draft.version ?? 0},"ifMatch":${JSON.stringify(etag)}}`;
  return {
    verb: stale ? "Overwrite" : "Save",
    title: `Replace the state of ${entity.type} ${shortId(entity)}`,
    effects: [
      REST_STAYS,
      ...(entity.exists && entity.version !== draft.version
        ? [`Your text is saved as version ${draft.version}, but the present state has version ${entity.version}.`]
        : []),
      "Nothing checks a service's state against its code, so a wrong field can make its commands fail.",
    ],
    preview: draft.text,
    risk: stale ? "This discards the changes that were made since you began to edit." : undefined,
    path,
    async send() {
      const sent = etag ? request(path, { method: "PUT", body }) : create(entity, draft.text, draft.version);
      await sent.catch((error) => {
        refresh();
        if (!(error instanceof Problem) || error.code !== "conflict") throw error;
        const hint = "Your text is kept. Close this dialog to compare it with the present state.";
        throw new Problem(error.status, "The state has changed meanwhile, so nothing was saved.", hint);
      });
      saved();
      return undefined;
    },
  };
}

export function revert(entity: Entity, { number, state, version }: PastState): Action {
  const path = `cluster/${pathOf(entity)}/revert?number=${number}`;
  const revertFrom = (etag: string) => request(path + url`&if_match=${etag}`, { method: "POST" });
  return {
    verb: "Revert",
    title: `Revert ${entity.type} ${shortId(entity)} to state ${number}`,
    effects: ["All later changes to the state are undone. Sends and effects are not.", REST_STAYS],
    get preview() {
      return state && indent(state);
    },
    path,
    async send() {
      if (entity.etag) return void (await revertFrom(entity.etag));
      if (!state) {
        const hint = `Run “drover entity revert” with --number ${number}.`;
        throw new Problem(0, "The entity is deleted, and this page does not have the saved state.", hint);
      }
      // A deleted entity has no etag to guard a revert. So it is created from the JSON form of the saved state, and
      // then reverted to the saved bytes, which may have more than JSON shows.
      const body = `{"state":${state},"version":${version ?? 0}}`;
      const trial = await request(`cluster/${pathOf(entity)}?dry_run=1`, { method: "PUT", body });
      const { etag }: { etag: string } = await trial.json();
      await create(entity, state, version);
      try {
        await revertFrom(etag);
        return undefined;
      } catch (error) {
        const why = sentence(problemOf(error).message);
        return `The entity was created from the state shown, but may lack what JSON does not show. ${why}`;
      }
    },
  };
}
