/** A shell in a replica. */
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import type { StreamEnd } from "../../page-messages.ts";
import { canOpenShell, type DeploymentRow } from "../../state/deployment-row.ts";
import { problemOf } from "../connection.ts";
import type { Choice } from "../route.ts";
import { formatProblemSentences } from "../sentences.ts";
import { ReplicaPicker, requestOf } from "./replica-picker.tsx";

export function Shell({ row, choice: requested }: { readonly row: DeploymentRow; readonly choice: Choice }) {
  const place = useRef<HTMLDivElement>(null);
  const again = useRef<HTMLButtonElement>(null);
  const [turn, setTurn] = useState(0);
  const [ending, setEnding] = useState<StreamEnd>();
  const running = row.replicas.filter(canOpenShell);
  // The page picks the replica instead of letting the agent choose, so that the page can show where the shell
  // runs.
  const choice = useMemo(() => ({ ...requested, replica: requested.replica ?? running[0]?.replica }), [turn]);
  useEffect(() => {
    let isLeft = false;
    let close: (() => void) | undefined;
    setEnding(undefined);
    import("./terminal.ts").then(
      ({ runShell }) => {
        if (!isLeft && place.current !== null)
          close = runShell(requestOf(row, choice), { element: place.current, onEnd: setEnding });
      },
      (error: unknown) => setEnding({ problem: problemOf(error) }),
    );
    return () => {
      isLeft = true;
      close?.();
    };
  }, [turn]);
  useEffect(() => {
    if (place.current?.contains(document.activeElement) === true) again.current?.focus();
  }, [ending]);
  return (
    <section aria-label="Shell">
      <div class="tools">
        <ReplicaPicker
          row={row}
          tab="shell"
          choice={choice}
          replicas={running}
          any={choice.replica === undefined ? "No replica" : undefined}
        />
        <small role="status">
          {ending === undefined ? (
            <>
              <kbd>Shift+Tab</kbd> leaves the shell
            </>
          ) : "problem" in ending ? (
            <span class="bad">{formatProblemSentences(ending.problem)}</span>
          ) : (
            `The shell exited${ending.exitCode ? ` with code ${ending.exitCode}` : ""}.`
          )}
        </small>
        {ending !== undefined && (
          <button ref={again} type="button" class="offer" onClick={() => setTurn(turn + 1)}>
            Open another
          </button>
        )}
      </div>
      <div ref={place} class="shell" />
    </section>
  );
}
