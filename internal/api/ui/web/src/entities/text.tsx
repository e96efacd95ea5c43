// Long texts of users, such as states and log entries.

import { useMemo, useState } from "preact/hooks";
import { escapeBidi } from "./verbatim";

const LONGEST_STATE = 20_000;

const BLOCK = /(?:[^\n]*\n|[^\n]+$){1,500}/g;

/** Blocks splits a text between lines, so that the browser lays out only those in view. */
function Blocks({ text }: { text: string }) {
  return useMemo(
    () => (
      <>
        {text.match(BLOCK)?.map((lines, i) => (
          <span key={i} class="lines">
            {lines}
          </span>
        ))}
      </>
    ),
    [text],
  );
}

/** Clipped shows the beginning of a long text, and the rest on request. */
export function Clipped({ text: json, most }: { text: string; most: number }) {
  const text = useMemo(() => escapeBidi(json), [json]);
  const [whole, setWhole] = useState(false);
  if (text.length <= most) return <>{text}</>;
  if (whole) return <Blocks text={text} />;
  return (
    <>
      {text.slice(0, most)}…{" "}
      <button type="button" class="link" onClick={() => setWhole(true)}>
        Show all
      </button>
    </>
  );
}

export function StateText({ label, text }: { label: string; text: string }) {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to scroll it
    <section class="scroll tall" tabIndex={0} aria-label={label}>
      <pre>
        <Clipped text={text} most={LONGEST_STATE} />
      </pre>
    </section>
  );
}
