// The state of an entity, and its editor.

import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { usePage } from "../cluster";
import { Panel } from "../parts";
import type { Entity } from "../views";
import { putState } from "./actions";
import { type Draft, draftOf, keepDraft } from "./drafts";
import { StateText } from "./text";
import { escapeBidi, indent } from "./verbatim";

function useDraft(entity: Entity): [Draft | undefined, (draft?: Draft) => void] {
  const [draft, setDraft] = useState(() => draftOf(entity));
  const change = (next?: Draft) => {
    setDraft(next);
    keepDraft(entity, next);
  };
  return [draft, change];
}

function syntaxError(json: string): string | undefined {
  try {
    JSON.parse(json);
    return undefined;
  } catch (error) {
    return `This is not valid JSON: ${error instanceof Error ? error.message : error}`;
  }
}

interface EditorProps {
  entity: Entity;
  present?: string;
  draft: Draft;
  change(draft?: Draft): void;
}

function Editor({ entity, present, draft, change }: EditorProps) {
  const { propose, offline } = usePage();
  const area = useRef<HTMLTextAreaElement>(null);
  const [error, setError] = useState<string | undefined>(undefined);
  useLayoutEffect(() => area.current?.focus(), []);
  const stale = draft.etag !== (entity.etag ?? "");
  const save = () => {
    const found = syntaxError(draft.text);
    setError(found);
    // The dialog can be closed before the reply arrives, and the text changed again.
    const saved = () => draftOf(entity)?.text === draft.text && change(undefined);
    if (!found) propose(putState(entity, draft, saved));
  };
  return (
    <>
      <textarea
        ref={area}
        aria-label="State as JSON"
        aria-invalid={!!error}
        spellcheck={false}
        rows={Math.min(draft.text.split("\n", 20).length + 2, 20)}
        value={draft.text}
        onInput={(e) => change({ ...draft, text: escapeBidi(e.currentTarget.value) })}
      />
      {error && (
        <p class="remark bad" role="alert">
          {error}
        </p>
      )}
      {stale && (
        <>
          <p class="remark warn" role="alert">
            <b>The state has changed since you began to edit it.</b>{" "}
            {entity.exists ? "Copy what you need from the present state below." : "The entity has been deleted."} Your
            text is kept, but is not saved until you choose to overwrite.
          </p>
          {present && <StateText label="Present state" text={present} />}
        </>
      )}
      <div class="tools">
        <button type="button" onClick={() => change(undefined)}>
          Discard my edit
        </button>
        <button type="button" class="primary" disabled={offline} onClick={save}>
          {stale ? "Overwrite" : "Save"}
        </button>
      </div>
    </>
  );
}

export function StatePanel({ entity }: { entity: Entity }) {
  const { offline } = usePage();
  const [draft, change] = useDraft(entity);
  const { state, stateText, etag, version } = entity;
  const text = useMemo(() => (state === undefined ? stateText : indent(state)), [state, stateText]);
  const button = useRef<HTMLButtonElement>(null);
  const editing = !!draft;
  // The editor takes the focus with it when it closes.
  useEffect(() => (editing ? () => void requestAnimationFrame(() => button.current?.focus()) : undefined), [editing]);
  const tools = !draft && state !== undefined && text && etag && (
    <button
      ref={button}
      type="button"
      disabled={offline}
      onClick={() => change({ text: escapeBidi(text), etag, version })}
    >
      Edit
    </button>
  );
  return (
    <Panel title="State" tools={tools}>
      {entity.unreadable && <p class="remark bad">It rejects all commands: {entity.unreadable}</p>}
      {!draft && !entity.exists && <p class="dim">It has no stored state.</p>}
      {!draft && entity.exists && text && <StateText label="Present state" text={text} />}
      {draft && <Editor entity={entity} present={entity.exists ? text : undefined} draft={draft} change={change} />}
      {entity.exists && state === undefined && stateText && (
        <p class="dim">
          The state is too large or is not JSON. This is its beginning, in CBOR diagnostic notation. You can replace it
          with <code>drover entity put</code>.
        </p>
      )}
    </Panel>
  );
}
