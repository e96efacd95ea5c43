// Errors and latency of services. Only /metrics has them, so they are those of the node that serves the page.

import { useMemo, useState } from "preact/hooks";
import type { Problem } from "../api";
import { usePoll } from "../live";
import type { Service } from "../views";
import { sum } from "../words";
import { identityOf } from "./code";

const WINDOW = 60_000;
const LEAST_FAILURES = 5;
export const FAILING_SHARE = 0.05;

const SERIES = /^drover_service_(turns_total|calls_total|effects_total|call_seconds_bucket)\{(.*)\} (\S+)$/gm;
const LABEL = /(\w+)="([^"]*)"/g;

/** Counters are the values of one type's series, by metric and label: "turns_total failed". */
type Counters = Map<string, number>;

interface Sample {
  at: number;
  /** Differs after a restart, and between the nodes behind a proxy. */
  process?: string;
  types: Map<string, Counters>;
}

export interface Counts {
  turns: number;
  failed: number;
  bad: number;
  unavailable: number;
  failedCalls: number;
  failedEffects: number;
  /** The duration of calls, as cumulative buckets in ascending order. */
  buckets: { seconds: number; calls: number }[];
}

export interface Traffic {
  total: Counts;
  /** The counts of the active release over the last seconds. Absent until there are two samples. */
  recent?: Counts & { seconds: number };
}

function parseSample(text: string): Sample {
  const types = new Map<string, Counters>();
  for (const [, metric, labelText = "", value] of text.matchAll(SERIES)) {
    const { type, outcome, result, le } = Object.fromEntries([...labelText.matchAll(LABEL)].map((m) => m.slice(1)));
    const counters = types.get(type) ?? new Map();
    types.set(type, counters.set(`${metric} ${outcome ?? result ?? le}`, Number(value)));
  }
  return { at: performance.now(), process: /^process_start_time_seconds .*/m.exec(text)?.[0], types };
}

function countsOf(now: Counters, before?: Counters): Counts {
  const increase = (key: string) => Math.max((now.get(key) ?? 0) - (before?.get(key) ?? 0), 0);
  const keysOf = (metric: string) => [...now.keys()].filter((key) => key.startsWith(`${metric} `));
  return {
    turns: sum(keysOf("turns_total").map(increase)),
    failed: increase("turns_total failed"),
    bad: increase("turns_total bad"),
    unavailable: increase("turns_total unavailable"),
    failedCalls: sum(keysOf("calls_total").map(increase)) - increase("calls_total answered"),
    failedEffects: increase("effects_total error"),
    buckets: keysOf("call_seconds_bucket").map((key) => ({
      seconds: Number(key.split(" ")[1]?.replace("+Inf", "Infinity")),
      calls: increase(key),
    })),
  };
}

export const isFailing = (counts?: Counts): boolean =>
  !!counts && counts.failed >= LEAST_FAILURES && counts.failed >= counts.turns * FAILING_SHARE;

/** useTraffic has an entry for each service that this node hosts. A change of code starts its recent counts again. */
export function useTraffic(services: Service[]): { types: Map<string, Traffic>; problem?: Problem } {
  const { data: sample, problem } = usePoll(services.length ? "metrics" : undefined, 2000, { parse: parseSample });
  const [history] = useState({ samples: [] as Sample[], releases: new Map<string, { id: string; since: number }>() });
  const types = useMemo(() => {
    const traffic = new Map<string, Traffic>();
    if (!sample || problem) return traffic;
    history.samples = [...history.samples.filter((old) => old !== sample && sample.at - old.at <= WINDOW), sample];
    for (const { type, active, changed } of services) {
      const id = identityOf(active) + changed;
      const known = history.releases.get(type);
      const since = known?.id === id ? known.since : performance.now();
      history.releases.set(type, { id, since });

      const now = sample.types.get(type);
      if (!now) continue;
      const base = history.samples.find((old) => old !== sample && old.at >= since && old.process === sample.process);
      const recent = base && { ...countsOf(now, base.types.get(type)), seconds: (sample.at - base.at) / 1000 };
      traffic.set(type, { total: countsOf(now), recent });
    }
    return traffic;
  }, [sample, problem, services, history]);
  return { types, problem };
}
