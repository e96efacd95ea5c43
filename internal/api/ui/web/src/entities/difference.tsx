import { structuredPatch } from "diff";
import { useMemo, useState } from "preact/hooks";
import type { Entity, PastState } from "../views";
import { figure } from "../words";
import { StateText } from "./text";
import { indent } from "./verbatim";

const MOST_CHANGES = 1000; // in lines; the time to compare grows with its square
const LONGEST_CONTEXT = 200; // in characters

/** shortened cuts an unchanged line, which could otherwise push the changes out of view. */
const shortened = (line: string): string =>
  line.startsWith(" ") && line.length > LONGEST_CONTEXT ? `${line.slice(0, LONGEST_CONTEXT)}…` : line;

function Difference({ label, from, to }: { label: string; from: string; to: string }) {
  const patch = useMemo(() => {
    const options = { context: 3, maxEditLength: MOST_CHANGES };
    return structuredPatch("", "", `${indent(from)}\n`, `${indent(to)}\n`, "", "", options);
  }, [from, to]);
  if (!patch) return <p class="dim">More than {figure(MOST_CHANGES)} lines differ. Show each state instead.</p>;
  if (!patch.hunks.length) return <p class="dim">The states are equal.</p>;
  const lines = patch.hunks.flatMap((hunk) => [`@@ line ${hunk.oldStart}`, ...hunk.lines.map(shortened)]);
  return <StateText label={label} text={lines.join("\n")} />;
}

/** Comparison shows the changes from a saved state to the present one, or to another of the listed states. */
export function Comparison({ entity, past, states }: { entity: Entity; past: PastState; states: PastState[] }) {
  const [chosen, choose] = useState("");
  const saved = states.filter(({ number }) => number !== "0" && number !== past.number);
  const others = [{ number: "0", state: entity.state }, ...saved].filter(({ state }) => state !== undefined);
  const other = others.find(({ number }) => number === chosen);
  if (past.state === undefined || !others.length) return null;
  return (
    <>
      <select
        aria-label={`Compare state ${past.number}`}
        value={other?.number ?? ""}
        onChange={(e) => choose(e.currentTarget.value)}
      >
        <option value="">Compare with…</option>
        {others.map(({ number }) => (
          <option key={number} value={number}>
            Changes from here to {number === "0" ? "the present state" : `state ${number}`}
          </option>
        ))}
      </select>
      {other?.state && <Difference label={`Changes from state ${past.number}`} from={past.state} to={other.state} />}
    </>
  );
}
