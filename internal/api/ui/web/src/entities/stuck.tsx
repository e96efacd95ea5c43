import { useEffect } from "preact/hooks";
import { usePage } from "../cluster";
import { Act, Panel, Trouble } from "../parts";
import type { Silent, Stuck } from "../views";
import { count, figure, sentence } from "../words";
import { retryAll } from "./actions";
import { EntityLink, Pager, usePaging, WorkItem } from "./parts";
import { useStuck } from "./poll";

const MOST_ITEMS = 3;

const isPastEnd = ({ entities, silentEntities, silentNodes, next }: Stuck) =>
  !entities.length && !silentEntities.length && !silentNodes.length && !next;

function Omissions({ silentNodes, silentEntities }: Silent) {
  return (
    <>
      {silentNodes.map(({ node, reason }) => (
        <p key={node} class="remark warn">
          The stuck work of node {node} is unknown. {sentence(reason)}
        </p>
      ))}
      {silentEntities.map((entity) => (
        <p key={`${entity.type} ${entity.escapedId}`} class="remark warn">
          {entity.type} <EntityLink entity={entity} /> has stuck work, but did not reply. {sentence(entity.reason)}
        </p>
      ))}
    </>
  );
}

function Items({ entity }: { entity: Stuck["entities"][number] }) {
  const shown = entity.work.slice(0, MOST_ITEMS);
  const name = (
    <span>
      {entity.type} <EntityLink entity={entity} />
    </span>
  );
  return (
    <>
      {entity.unreadable && (
        <li>
          {name}
          <p class="error">It rejects all commands: {entity.unreadable}</p>
        </li>
      )}
      {shown.map((work) => (
        <WorkItem key={work.number} entity={entity} work={work}>
          {name}
        </WorkItem>
      ))}
      {entity.stuck > shown.length && (
        <li>
          <p>
            {name} <span class="dim">has {figure(entity.stuck - shown.length)} more.</span>
          </p>
        </li>
      )}
    </>
  );
}

export function StuckWork() {
  const { stuck: first } = usePage();
  const paging = usePaging();
  const later = useStuck(!!paging.cursor, paging.cursor);
  const { data, problem } = paging.cursor ? later : first;
  const emptied = !!later.data && isPastEnd(later.data);
  useEffect(() => {
    if (emptied) paging.back();
  }, [emptied, paging]);
  if (!first.data && !first.problem) return null;
  const totals = first.data?.totals ?? [];
  return (
    <Panel title="Stuck work">
      <Trouble problem={problem} />
      {!problem && !totals.length && !first.data?.silentNodes.length && <p class="dim">No work is stuck.</p>}
      {totals.map((total) => (
        <div key={total.type} class="row">
          <p>
            <b>{total.type}</b> has {count(total.work, "stuck item")} in {count(total.entities, "entity", "entities")}.
          </p>
          <span class="tools">
            <Act action={retryAll(total)} />
          </span>
        </div>
      ))}
      {data && <Omissions {...data} />}
      {!!data?.entities.length && (
        <ul class="work scroll" aria-label="Stuck items">
          {data.entities.map((entity) => (
            <Items key={`${entity.type} ${entity.escapedId}`} entity={entity} />
          ))}
        </ul>
      )}
      <Pager paging={paging} next={data?.next} labels={["Previous page", "Next page"]} />
    </Panel>
  );
}
