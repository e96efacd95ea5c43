// A board has a collection of cards. Its indexes and its feed are in node.toml.

import { collection, defineService, Refusal } from "@droverhq/drover";
import { toSql } from "./sql.ts";

export type NewCard = { id: string; title: string; assignee?: string; due?: number; labels?: string[] };
type Card = Omit<NewCard, "id"> & { tenant: string; done: boolean };

export const board = defineService({
  name: "board",
  state: () => ({}),
  collections: { cards: collection<Card>() },
  commands: {
    add(turn, { id, ...card }: NewCard) {
      if (turn.cards.get(id)) throw new Refusal("card-exists");
      const [tenant = ""] = turn.id.split(":");
      turn.cards.set(id, { ...card, tenant, done: false });
    },
    finish(turn, id: string) {
      const card = turn.cards.get(id);
      if (!card) throw new Refusal("no-card");
      turn.cards.set(id, { ...card, done: true });
    },
    remove(turn, id: string) {
      turn.cards.delete(id);
    },
  },
  effects: { toSql },
});
