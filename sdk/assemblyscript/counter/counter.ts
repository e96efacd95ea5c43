// The smallest useful service, for tests and benchmarks: {"add":N} and {"get":null} reply with the count.

import { Fields, Json, Service, serve } from "../drover";

export * from "../drover/exports";

class Counter {
  count: i64 = 0;

  fields(f: Fields): void {
    this.count = f.field("count", this.count);
  }
}

const service = new Service<Counter>("counter", "1");
service.command<i64>("add", (counter, n, turn) => {
  counter.count += n;
  return turn.reply(counter.count);
});
service.read<Json>("get", (counter, _, turn) => turn.reply(counter.count));
serve(service);
