// Load on the map: the shares of a node, the choice of colours and their legend.

import { usePage } from "../cluster";
import { EACH_RESOURCE, levelText, RESOURCES, shareOf } from "../load";
import { Bar } from "../parts";
import { go, withQuery } from "../route";
import type { Load, Resource } from "../views";
import { figure } from "../words";

/** FairShare has a mark in the middle of its bar, at 100%. */
export function FairShare({ load, by }: { load: Load; by: Resource }) {
  const { name, amount } = RESOURCES[by];
  const [used, share] = [load[by], shareOf(load, by)];
  if (used === null || (by === "bytes" && !used && !share?.fair)) return null;
  const percent = share?.fair ? (share.percent ?? undefined) : undefined; // a share that rounds to 0 is only noise
  return (
    <div class={share?.hot ? "fair warn" : "fair"} title={share ? `Fair share: ${amount(share.fair)}` : undefined}>
      <span>
        {name} <b>{amount(used)}</b>
      </span>
      {percent !== undefined && <span class="percent">{figure(percent)}% of fair share</span>}
      <Bar share={(percent ?? 0) / 200} />
    </div>
  );
}

export function Colouring() {
  const { colouring, route } = usePage();
  return (
    <fieldset class="switch" aria-label="Colour shards by">
      {[undefined, ...EACH_RESOURCE].map((by) => (
        <button
          key={by ?? "node"}
          type="button"
          aria-pressed={by === colouring}
          onClick={() => go(withQuery(route, "colour", by))}
        >
          {by ? RESOURCES[by].name : "Node"}
        </button>
      ))}
    </fieldset>
  );
}

export function Scale() {
  const { colouring, levels, load } = usePage();
  if (!colouring) return null;
  if (!levels) {
    const waits = load?.levels || load?.nodes.some((node) => node.rateShare);
    return <p class="legend dim">{waits ? "Loading…" : "Colours by load need a leader that runs this release."}</p>;
  }
  return (
    <ul class="legend dim" aria-label="Colour scale">
      {[0, ...levels.bounds].map((from, level) => (
        <li key={from} data-look="level" style={{ "--level": `var(--level-${level})` }}>
          {levelText(levels, level)}
        </li>
      ))}
    </ul>
  );
}
