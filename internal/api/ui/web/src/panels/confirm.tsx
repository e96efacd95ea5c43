import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Action } from "../actions";
import { type Problem, problemOf, request } from "../api";
import { StateText } from "../entities/text";
import { refresh } from "../live";
import { sentence, shortDigests } from "../words";

/** Confirm says what an action will do, and takes it once the operator agrees. */
export function Confirm({ action, onClose }: { action: Action; onClose(): void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const close = useRef<HTMLButtonElement>(null);
  const [outcome, setOutcome] = useState<{ sent?: boolean; problem?: Problem; remark?: string }>({});
  const [accepted, setAccepted] = useState(!action.risk);
  useLayoutEffect(() => dialog.current?.showModal(), []);

  const { sent, problem, remark } = outcome;
  // The same request would meet the same conflict.
  const over = !!remark || problem?.code === "conflict" || problem?.code === "no-earlier-state";
  useLayoutEffect(() => {
    if (over) close.current?.focus();
  }, [over]);
  const post = async () => {
    await request(action.path, { method: "POST", body: action.body && JSON.stringify(action.body) });
    return undefined;
  };
  const act = async ({ detail: clicks }: MouseEvent) => {
    // The button may appear under the pointer in the middle of a double click.
    if (sent || clicks > 1) return;
    setOutcome({ sent: true });
    try {
      const remark = await (action.send ?? post)();
      refresh();
      if (remark) setOutcome({ remark });
      else dialog.current?.close();
    } catch (error) {
      setOutcome({ problem: problemOf(error) });
    }
  };

  return (
    <dialog ref={dialog} onClose={onClose} aria-labelledby="question" aria-describedby="effects">
      <h2 id="question">{action.title}?</h2>
      <ul id="effects">
        {action.effects.map((effect) => (
          <li key={effect}>{shortDigests(effect)}</li>
        ))}
      </ul>
      {action.preview && <StateText label="New state" text={action.preview} />}
      {action.risk && (
        <label class="remark warn risk">
          <input type="checkbox" checked={accepted} onChange={(e) => setAccepted(e.currentTarget.checked)} />
          <span>
            {action.risk} <b>I accept this.</b>
          </span>
        </label>
      )}
      {remark && (
        <p class="remark warn" role="alert">
          {remark}
        </p>
      )}
      {sent && (
        <p class="dim" role="status">
          Request sent. Closing this dialog does not cancel it.
        </p>
      )}
      {problem && (
        <p class="remark bad" role="alert">
          {sentence(problem.message)}{" "}
          {problem.unanswered ? "The action may have taken effect." : sentence(problem.hint)}
        </p>
      )}
      <div class="tools">
        <button ref={close} type="button" onClick={() => dialog.current?.close()}>
          {sent || problem || remark ? "Close" : "Cancel"}
        </button>
        <button type="button" class="primary" aria-disabled={sent} disabled={!accepted || over} onClick={act}>
          {action.verb}
        </button>
      </div>
    </dialog>
  );
}
