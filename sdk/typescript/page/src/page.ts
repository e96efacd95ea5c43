import { connect } from "@droverhq/drover/browser";
import type { cart } from "./service.ts";

const mine = connect("/drover").entity<typeof cart>("__NAME__");
const form = document.querySelector("form") as HTMLFormElement;
const report = (text: string) => document.querySelector("output")?.replaceChildren(text);

form.onsubmit = (event) => {
  event.preventDefault();
  report("");
  mine.ask("add", { item: String(new FormData(form).get("item")), count: 1 }).catch((error) => report(error.message));
};

for await (const items of mine.watch("items")) {
  const rows = Object.entries(items).map(([item, count]) =>
    Object.assign(document.createElement("li"), { textContent: `${count} × ${item}` }),
  );
  document.querySelector("ul")?.replaceChildren(...rows);
}
