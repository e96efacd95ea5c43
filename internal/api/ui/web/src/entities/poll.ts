import { url } from "../api";
import { type Answer, usePoll } from "../live";
import type { Stuck } from "../views";
import { parseVerbatim } from "./verbatim";

const AT_ONCE = 10; // each poll sends a message to every entity of the page
const PATIENCE = 25_000; // the node cuts a page short after 15 s

/** useStuck polls one page of the entities that have stuck work. */
export function useStuck(wanted: boolean, after = ""): Answer<Stuck> {
  const path = wanted ? url`cluster/stuck?limit=${AT_ONCE}&after=${after}` : undefined;
  return usePoll<Stuck>(path, 2000, { patience: PATIENCE, parse: parseVerbatim });
}
