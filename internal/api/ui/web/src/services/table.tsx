import { usePage } from "../cluster";
import { Panel, Table } from "../parts";
import { to } from "../route";
import type { Service } from "../views";
import { codeName } from "./code";
import { RecentCells } from "./figures";
import { Status } from "./panel";

const HEADS = ["Service", "Health", "Release", "Turns", "Failed", "Call p50", "p99"];
const MOST_SLOW = 5;

/** ServiceTable has one row for each service, with the figures of its last minute. */
export function ServiceTable({ title, services }: { title: string; services: Service[] }) {
  return (
    <Panel title={title}>
      <div class="service-table">
        <Table label={`${title}, by type`} heads={HEADS}>
          {services.map((service) => {
            const { type, active, recent, shadow, failure, rollbackError, unmeasured } = service;
            return (
              <tr key={type}>
                <td>
                  <a href={to.services(type)}>{type}</a>
                </td>
                <td>
                  <Status service={service} /> {shadow && <span class="tag busy">shadow</span>}{" "}
                  {failure && <span class="tag warn">rolled back</span>}{" "}
                  {rollbackError && <span class="tag bad">rollback failed</span>}{" "}
                  {unmeasured && <span class="tag warn">partial figures</span>}
                </td>
                <td class="text">{active.release || codeName(active)}</td>
                <RecentCells stats={recent} percentiles={["p50Seconds", "p99Seconds"]} />
              </tr>
            );
          })}
        </Table>
      </div>
    </Panel>
  );
}

export function SlowestServices() {
  const p99 = ({ recent }: Service) => recent?.p99Seconds ?? Number.MAX_VALUE; // null is above the highest bucket
  const called = usePage().currentServices.filter(({ recent }) => recent?.calls);
  const slowest = called.toSorted((a, b) => p99(b) - p99(a)).slice(0, MOST_SLOW);
  return slowest.length ? <ServiceTable title="Slowest services in the last minute" services={slowest} /> : null;
}
