import type { Client, Query } from "@droverhq/drover";

const WEEK = 7 * 24 * 3_600_000;

/** Returns the queries across all boards of a tenant. */
export function queriesOf(client: Client, tenant: string) {
  const find = (index: string, { equal = [], ...range }: Query) =>
    client.findPage<{ title: string }>("board", index, { ...range, equal: [tenant, ...equal], prefix: `${tenant}:` });
  return {
    openCardsOf: (user: string) => find("assignee", { equal: [user, false] }),
    dueThisWeek: (now = Date.now()) => find("due", { equal: [false], from: now, before: now + WEEK }),
    withLabel: (label: string) => find("label", { equal: [label] }),
  };
}
