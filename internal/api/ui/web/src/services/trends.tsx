// Charts of a service's last hour, which its hosts keep.

import { url } from "../api";
import { usePoll } from "../live";
import { Omitted, Trouble } from "../parts";
import type { Service, ServiceHistory, ServiceMinute } from "../views";
import { clock, figure, micros } from "../words";

const HIGHEST_BUCKET = 5; // in seconds

interface Series {
  title: string;
  measure(minute: ServiceMinute): number;
  format(value: number): string;
}

const SERIES: Series[] = [
  { title: "Turns per minute", measure: ({ turns }) => turns, format: figure },
  { title: "Failed or unavailable", measure: ({ failed, unavailable }) => failed + unavailable, format: figure },
  {
    title: "Call p99",
    measure: ({ calls, p99Seconds }) => (calls ? (p99Seconds ?? HIGHEST_BUCKET) : 0),
    format: (seconds) => (seconds < HIGHEST_BUCKET ? micros(Math.round(seconds * 1e6)) : "5 s or more"),
  },
];

const withoutSeconds = (time: string): string => clock(time).slice(0, -3);

/** Chart has one bar for each minute. A small value beside a high peak stays visible. */
function Chart({ series: { title, measure, format }, minutes }: { series: Series; minutes: ServiceMinute[] }) {
  const bars = minutes.map((minute, x) => ({ x, time: minute.time, value: measure(minute) })).filter((b) => b.value);
  const peak = bars.toSorted((a, b) => a.value - b.value).at(-1);
  const height = (value: number) => Math.max(3, (100 * value) / (peak?.value ?? 1));
  return (
    <figure>
      <figcaption>
        {title} <span class="dim">{peak ? `peak ${format(peak.value)} at ${withoutSeconds(peak.time)}` : "none"}</span>
      </figcaption>
      <svg viewBox={`0 0 ${minutes.length} 100`} preserveAspectRatio="none" aria-hidden="true">
        {bars.map(({ x, time, value }) => (
          <rect key={time} x={x} y={100 - height(value)} width={0.85} height={height(value)}>
            <title>{`${withoutSeconds(time)}: ${format(value)}`}</title>
          </rect>
        ))}
      </svg>
    </figure>
  );
}

export function Trends({ service: { type, unmeasured } }: { service: Service }) {
  const { data, problem } = usePoll<ServiceHistory>(url`cluster/services/${type}/history`, 5000);
  if (problem || !data) return <Trouble problem={problem} />;
  return (
    <section aria-label={`Trends of ${type}`}>
      <div class="trends">
        {SERIES.map((series) => (
          <Chart key={series.title} series={series} minutes={data.minutes} />
        ))}
      </div>
      <p class="dim">The last hour, with a bar for each minute. A host that stops takes its figures with it.</p>
      {/* The card already names the hosts without any figures. */}
      <Omitted nodes={data.unmeasured.filter((node) => !unmeasured?.includes(node))} />
    </section>
  );
}
