// Charts of a service's figures. Nodes keep only the last minute, so the page collects them while it is open.

import { useEffect, useRef, useState } from "preact/hooks";
import type { ServiceStats } from "../views";
import { figure, micros } from "../words";

const EVERY = 2000;
const WINDOW = 10 * 60_000;
const HIGHEST_BUCKET = 5; // in seconds

interface Sample {
  time: number;
  stats?: ServiceStats;
}

interface Series {
  title: string;
  measure(stats: ServiceStats): number | undefined;
  format(value: number): string;
}

const SERIES: Series[] = [
  { title: "Turns per minute", measure: (stats) => stats.turns, format: figure },
  { title: "Failed turns per minute", measure: (stats) => stats.failed, format: figure },
  {
    title: "Call p99",
    measure: (stats) => (stats.calls ? (stats.p99Seconds ?? HIGHEST_BUCKET) : undefined),
    format: (seconds) => (seconds < HIGHEST_BUCKET ? micros(Math.round(seconds * 1e6)) : "5 s or more"),
  },
];

/** Chart has one bar for each sample, so times without figures stay empty. */
function Chart({ series: { title, measure, format }, samples }: { series: Series; samples: Sample[] }) {
  const bars = samples.map(({ time, stats }) => ({ time, value: (stats && measure(stats)) ?? 0 }));
  const peak = Math.max(0, ...bars.map(({ value }) => value));
  const start = (bars.at(-1)?.time ?? 0) - WINDOW;
  const path = bars.map(({ time, value }) => `M${(time - start) / EVERY} 100h-1v${(-100 * value) / (peak || 1)}h1z`);
  return (
    <figure>
      <figcaption>
        {title} <span class="dim">{peak ? `peak ${format(peak)}` : "none"}</span>
      </figcaption>
      <svg viewBox={`0 0 ${WINDOW / EVERY} 100`} preserveAspectRatio="none" aria-hidden="true">
        <path d={path.join("")} />
      </svg>
    </figure>
  );
}

export function Trends({ type, recent }: { type: string; recent?: ServiceStats }) {
  const [samples, setSamples] = useState<Sample[]>([{ time: Date.now(), stats: recent }]);
  const latest = useRef(recent);
  latest.current = recent;
  useEffect(() => {
    const timer = setInterval(() => {
      const sample = { time: Date.now(), stats: document.hidden ? undefined : latest.current };
      setSamples((earlier) => [...earlier.filter(({ time }) => time > sample.time - WINDOW), sample]);
    }, EVERY);
    return () => clearInterval(timer);
  }, []);
  return (
    <section aria-label={`Trends of ${type}`}>
      <div class="trends">
        {SERIES.map((series) => (
          <Chart key={series.title} series={series} samples={samples} />
        ))}
      </div>
      <p class="dim">The charts span 10 minutes, and fill while this page is open.</p>
    </section>
  );
}
