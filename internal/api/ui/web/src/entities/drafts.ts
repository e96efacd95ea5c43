// Edited states are kept in the tab's storage, so that they outlast a link, a reload and a new sign-in.

import type { EntityName } from "../views";
import { pathOf } from "./names";

/** Draft is an edited state, with the etag and the version of the state that it began as. */
export interface Draft {
  text: string;
  etag: string;
  version?: number;
}

/** The drafts that do not fit into the storage. A reload would lose them, so the browser asks first. */
const unstored = new Map<string, Draft>();
addEventListener("beforeunload", (event) => unstored.size && event.preventDefault());

const keyOf = (entity: EntityName) => `draft ${pathOf(entity)}`;

export function draftOf(entity: EntityName): Draft | undefined {
  const key = keyOf(entity);
  return unstored.get(key) ?? JSON.parse(sessionStorage.getItem(key) ?? "null") ?? undefined;
}

export function keepDraft(entity: EntityName, draft?: Draft) {
  const key = keyOf(entity);
  unstored.delete(key);
  sessionStorage.removeItem(key);
  if (!draft) return;
  try {
    sessionStorage.setItem(key, JSON.stringify(draft));
  } catch {
    unstored.set(key, draft);
  }
}
