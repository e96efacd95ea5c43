// Hooks that keep answers fresh. A tab that nobody sees asks for nothing.

import { useEffect, useState } from "preact/hooks";
import { type Problem, problemOf, request } from "./api";
import type { ClusterEvent } from "./views";

const MOST_EVENTS = 4000;
const BYTES_PER_MS = 50; // a large view is polled less often, so that it takes at most 50 kB a second
const PATIENCE = 15_000; // a node looks for a leader for 10 s, and a stream pulses every 5 s

function useVisible(): boolean {
  const [visible, setVisible] = useState(!document.hidden);
  useEffect(() => {
    const look = () => setVisible(!document.hidden);
    document.addEventListener("visibilitychange", look);
    return () => document.removeEventListener("visibilitychange", look);
  }, []);
  return visible;
}

/** resting has a function for each repeated work that rests now, which ends its rest. */
const resting = new Set<() => void>();

/** refresh asks for all views now, so that the page shows the result of an action without delay. */
export function refresh() {
  for (const wake of [...resting]) wake();
}

/** repeat does some work, and again after each rest that the work names. It returns the function that ends this. */
function repeat(work: (ended: AbortSignal) => Promise<number>): () => void {
  const end = new AbortController();
  const turn = async () => {
    if (end.signal.aborted) return;
    const rest = await work(end.signal);
    const wake = () => {
      clearTimeout(timer);
      resting.delete(wake);
      void turn();
    };
    const timer = setTimeout(wake, rest);
    resting.add(wake);
  };
  void turn();
  return () => end.abort();
}

export interface Answer<T> {
  /** The last good answer. It stays the same object until the node says something else. */
  data?: T;
  problem?: Problem;
}

/** current drops the last good answer after a failure. */
export const current = <T>(answer: Answer<T>): Answer<T> => (answer.problem ? { problem: answer.problem } : answer);

interface PollOptions<T> {
  patience?: number;
  /** Replaces JSON.parse. It must be the same function in every render. */
  parse?(text: string): T;
  /** If present, a view that has been loaded is not requested again until this changes. */
  revision?: string;
}

export function usePoll<T>(path: string | undefined, every: number, options: PollOptions<T> = {}): Answer<T> {
  const { patience = PATIENCE, parse = JSON.parse, revision } = options;
  const [answer, setAnswer] = useState<Answer<T> & { path?: string }>({});
  const visible = useVisible();
  useEffect(() => {
    if (!path || !visible) return;
    let known = "";
    return repeat(async (ended) => {
      if (known && revision !== undefined) return every;
      try {
        const signal = AbortSignal.any([ended, AbortSignal.timeout(patience)]);
        const text = await (await request(path, { signal })).text();
        if (text !== known) setAnswer({ path, data: parse(text) });
        known = text;
        return Math.max(every, text.length / BYTES_PER_MS);
      } catch (error) {
        const problem = problemOf(error);
        known = "";
        if (!ended.aborted) setAnswer((old) => ({ path, problem, data: old.path === path ? old.data : undefined }));
        return [401, 404].includes(problem.status) ? PATIENCE : every;
      }
    });
  }, [path, every, patience, parse, revision, visible]);
  useEffect(() => () => setAnswer({}), [path]); // a later return to this path must not show an old answer
  return answer.path === path ? answer : {};
}

/** readEvents reads one stream to its end. The browser's own EventSource cannot send a token. */
async function readEvents(after: string, ended: AbortSignal, take: (news: ClusterEvent[]) => void) {
  const silence = new AbortController();
  const watch = () => setTimeout(() => silence.abort(), PATIENCE);
  let timer = watch();
  const signal = AbortSignal.any([ended, silence.signal]);
  const { body } = await request("cluster/events", { signal, headers: { "Last-Event-ID": after } });
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();

  for (let rest = ""; reader; ) {
    const { value, done } = await reader.read();
    clearTimeout(timer);
    if (done) return;
    timer = watch();
    const lines = (rest + value).split("\n");
    rest = lines.pop() ?? "";
    take(lines.filter((line) => line.startsWith("data: ")).map((line) => JSON.parse(line.slice(6))));
  }
}

/** useEvents gives the latest events, oldest first. */
export function useEvents(wanted: boolean): Answer<ClusterEvent[]> {
  const [answer, setAnswer] = useState<Answer<ClusterEvent[]>>({});
  const [last] = useState({ id: "" });
  const visible = useVisible();
  useEffect(() => {
    if (!wanted || !visible) return;
    const take = (news: ClusterEvent[]) => {
      last.id = news.at(-1)?.id ?? last.id;
      setAnswer(({ data = [] }) => ({ data: news.length ? [...data, ...news].slice(-MOST_EVENTS) : data }));
    };
    return repeat(async (ended) => {
      await readEvents(last.id, ended, take).catch((error) => {
        if (!ended.aborted) setAnswer(({ data }) => ({ data, problem: problemOf(error) }));
      });
      return 1000;
    });
  }, [wanted, visible, last]);
  return answer;
}
