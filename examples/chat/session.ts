import { Client, defineService, Refusal } from "@droverhq/drover";

declare function model(history: object[], signal: AbortSignal): AsyncIterable<string>;
const client = new Client({ addresses: ["127.0.0.1:8080", "127.0.0.1:8081", "127.0.0.1:8082"] });
const options = { answer: "completed", timeout: 120_000, attempts: 5, retryDelay: 1000 } as const;

export const session = defineService({
  name: "session",
  state: () => ({ queue: [] as string[], asked: 0, run: 0 }), // asked and run are positions
  commands: {
    say(turn, text: string) {
      if (turn.state.queue.push(text) > 1) return;
      turn.state.asked = turn.append({ user: text });
      turn.effect("complete", turn.state.asked, options);
    },
    begin(turn, asked: number) {
      if (asked !== turn.state.asked) throw new Refusal("outdated");
      return (turn.state.run = turn.append({ begin: true }));
    },
    chunk(turn, { run, text }: { run: number; text: string }) {
      if (run !== turn.state.run) throw new Refusal("outdated");
      turn.append({ chunk: text });
    },
  },
  effects: {
    async complete(asked: number, { type, id, signal }) {
      const self = client.entity(type, id);
      const history: object[] = [];
      for (let before = asked + 1; history.length < 20; ) {
        const { entries } = await self.readLog<object>({ before, limit: 1000, signal });
        if (!entries[0]) break;
        before = entries[0].position;
        history.unshift(...entries.map(({ value }) => value).filter((m) => "user" in m || "assistant" in m));
      }
      const run = await self.ask("begin", asked, { signal });
      let answer = "";
      for await (const text of model(history.slice(-20), signal)) {
        if ((answer += text).length > 100_000) throw new Refusal("too-long"); // it must fit in one entry
        await self.ask("chunk", { run, text }, { signal });
      }
      return answer;
    },
  },
  answers: {
    completed(turn, { value, refused }) {
      const { state } = turn;
      turn.append(refused ? { error: refused.code } : { assistant: value });
      state.queue.shift();
      state.run = 0;
      state.asked = state.queue.length ? turn.append({ user: state.queue[0] }) : 0;
      if (state.asked) turn.effect("complete", state.asked, options);
    },
  },
});
