/** The dialog that confirms a change, sends it, and shows a refusal. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { ProblemError, withUnknownOutcome, type Problem } from "../../../model/problems/problem.ts";
import { problemOf } from "./connection.ts";
import { Dialog } from "./dialog.tsx";
import { formatProblemSentences } from "./sentences.ts";

interface Props {
  readonly title: string;
  readonly verb: string;
  /** The consequences are still being read, so the change cannot be confirmed yet. */
  readonly isLoading?: boolean;
  /** Undefined if there is nothing to confirm. */
  readonly send: (() => Promise<unknown>) | undefined;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}

export function Confirm({ title, verb, isLoading = false, send, onClose, children }: Props) {
  const [isBusy, setBusy] = useState(false);
  const [problem, setProblem] = useState<Problem>();

  function submit(event: Event): void {
    event.preventDefault();
    if (isBusy || isLoading || send === undefined) return;
    setBusy(true);
    setProblem(undefined);
    send().then(onClose, (error: unknown) => {
      setProblem(error instanceof ProblemError ? error.problem : withUnknownOutcome(problemOf(error)));
      setBusy(false);
    });
  }

  return (
    <Dialog title={title} onClose={onClose}>
      <form onSubmit={submit}>
        {children}
        {problem !== undefined && (
          <p class="bad" role="alert">
            {formatProblemSentences(problem)}
          </p>
        )}
        <p class="buttons">
          <button type="button" onClick={onClose}>
            Cancel
          </button>
          {send !== undefined && (
            <button class="do" autofocus aria-disabled={isBusy || isLoading}>
              {verb}
            </button>
          )}
        </p>
      </form>
    </Dialog>
  );
}
