import type { Connection, FindOptions } from "@droverhq/drover/browser";

const WEEK = 7 * 24 * 3_600_000;

/** Returns a page's queries across all boards. The gateway adds the tenant. */
export function queriesOf(drover: Connection) {
  const find = (index: string, query: FindOptions) => drover.findPage<{ title: string }>("board", index, query);
  return {
    openCardsOf: (user: string) => find("assignee", { equal: [user, false] }),
    dueThisWeek: (now = Date.now()) => find("due", { equal: [false], from: now, before: now + WEEK }),
    withLabel: (label: string) => find("label", { equal: [label] }),
  };
}
