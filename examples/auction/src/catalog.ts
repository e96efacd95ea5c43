// What is for sale. The ID of a lot names its entity and its picture in public/.

import type { Terms } from "./auction.ts";

export interface Listing {
  id: string;
  title: string;
  description: string;
  terms: Terms;
}

const clock = { durationMs: 60_000, extensionMs: 15_000 };

export const catalog: Listing[] = [
  {
    id: "pasture",
    title: "High Pasture at Dusk",
    description: "Screen print in six colours, 3 of 40",
    terms: { startingBid: 120, increment: 10, ...clock },
  },
  {
    id: "regatta",
    title: "Morning Regatta",
    description: "Gouache on board, 40 × 25 cm",
    terms: { startingBid: 340, increment: 20, ...clock },
  },
  {
    id: "arches",
    title: "Study with Three Arches",
    description: "Cut paper, mounted and framed",
    terms: { startingBid: 75, increment: 5, ...clock },
  },
];
