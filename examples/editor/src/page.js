// Binds the text area to the document that the URL's fragment names. The provider reconnects by itself.
import { HocuspocusProvider } from "@hocuspocus/provider";

const name = decodeURIComponent(location.hash.slice(1)) || "notes";
const area = document.querySelector("textarea");
const show = (status) => document.querySelector("[role=status]").replaceChildren(status);
const provider = new HocuspocusProvider({
  url: `ws://${location.host}/docs/${encodeURIComponent(name)}`,
  name,
  onStateless: ({ payload }) => show(`${name} is on server ${payload}`),
  onClose: () => show("Reconnecting"),
});
const text = provider.document.getText();

/** Returns the one replacement that turns a text into another. It never splits a surrogate pair. */
function difference(from, to) {
  const [a, b] = [[...from], [...to]];
  let same = 0;
  while (same < a.length && a[same] === b[same]) same++;
  while (a.length > same && b.length > same && a.at(-1) === b.at(-1)) {
    a.pop();
    b.pop();
  }
  const length = (characters) => characters.join("").length;
  return { start: length(a.slice(0, same)), end: length(a), inserted: b.slice(same).join("") };
}

area.addEventListener("input", () => {
  const { start, end, inserted } = difference(text.toString(), area.value);
  provider.document.transact(() => {
    text.delete(start, end - start);
    text.insert(start, inserted);
  });
});
text.observe(() => {
  const { start, end, inserted } = difference(area.value, text.toString());
  area.setRangeText(inserted, start, end, "preserve");
});
addEventListener("hashchange", () => location.reload());
