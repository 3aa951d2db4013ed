/** Scaling and restarting. Any component can propose a change, and a shared dialog asks for confirmation. */
import { createContext, type ComponentChildren } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import { counted } from "../../../format/counting.ts";
import type { DeploymentName } from "../../../model/ids.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { formatRefusalMessage } from "../../../format/refusal.ts";
import { formatAutoscaled, withCurrentReplicaCount } from "../../../model/deployment/autoscaling.ts";
import { sanitize } from "../../../model/sanitize.ts";
import type { DeploymentRow } from "../state/deployment-row.ts";
import { callServer, problemOf } from "./connection.ts";
import { Dialog } from "./dialog.tsx";
import { formatProblemSentences } from "./sentences.ts";

export type Change =
  | { readonly kind: "scale"; readonly deployment: DeploymentName; readonly replicas: number }
  | { readonly kind: "restart"; readonly deployment: DeploymentName };

export type Propose = (change: Change) => void;

const Proposing = createContext<Propose | undefined>(undefined);

/** Returns the function that proposes a change, or undefined for a read-only user. */
export function usePropose(): Propose | undefined {
  return useContext(Proposing);
}

const doneShownMs = 6_000;

interface Props {
  readonly mayChange: boolean;
  readonly rows: readonly DeploymentRow[];
  readonly children: ComponentChildren;
}

export function Changes({ mayChange, rows, children }: Props) {
  const [change, propose] = useState<Change>();
  const [done, setDone] = useState("");
  const row = mayChange ? rows.find(({ name }) => name === change?.deployment) : undefined;
  useEffect(() => {
    // Clear the message only if no newer message has replaced it. Effects are cleaned up after rendering, so
    // this timer can fire after a newer message has appeared.
    const timer = setTimeout(() => setDone((shown) => (shown === done ? "" : shown)), doneShownMs);
    return () => clearTimeout(timer);
  }, [done]);
  // Drop the change if its deployment disappears, so that the dialog does not reopen for a later deployment
  // with the same name.
  useEffect(() => {
    if (change !== undefined && row === undefined) propose(undefined);
  }, [change, row]);
  return (
    <Proposing.Provider value={mayChange ? propose : undefined}>
      {children}
      {change !== undefined && row !== undefined && (
        <ConfirmDialog change={change} row={row} onDone={setDone} onClose={() => propose(undefined)} />
      )}
      <footer aria-live="polite">{done !== "" && <p class="done">{done}</p>}</footer>
    </Proposing.Provider>
  );
}

interface ConfirmDialogProps {
  readonly change: Change;
  readonly row: DeploymentRow;
  readonly onDone: (text: string) => void;
  readonly onClose: () => void;
}

function ConfirmDialog({ change, row, onDone, onClose }: ConfirmDialogProps) {
  const [typed, setTyped] = useState(change.kind === "scale" ? `${change.replicas}` : "");
  const [isBusy, setBusy] = useState(false);
  const [problem, setProblem] = useState<Problem>();
  const verb = change.kind === "scale" ? "Scale" : "Restart";
  const desired = row.is?.desired ?? 0;
  const scale = row.is?.scale;

  async function submit(event: Event): Promise<void> {
    event.preventDefault();
    if (isBusy) return;
    setBusy(true);
    setProblem(undefined);
    try {
      const replicas = Number(typed);
      const notes = await (change.kind === "scale"
        ? callServer("scale", { ...row.key, replicas })
        : callServer("restart", row.key));
      const done =
        change.kind === "scale"
          ? `Scaling ${row.label} to ${counted(withCurrentReplicaCount(undefined, { replicas, scale }).replicas, "replica")}.`
          : `Restarting ${row.label}.`;
      onDone([done, ...notes.map(sanitize)].join(" "));
      onClose();
    } catch (error) {
      setProblem(problemOf(error));
      setBusy(false);
    }
  }

  return (
    <Dialog title={`${verb} ${row.label}?`} onClose={onClose}>
      <form onSubmit={submit}>
        {change.kind === "scale" ? (
          <>
            <p>
              <label>
                Replicas{" "}
                <input
                  type="number"
                  required
                  min={0}
                  autofocus
                  value={typed}
                  onInput={({ currentTarget }) => setTyped(currentTarget.value)}
                />
              </label>
            </p>
            <p class="muted">
              It has {desired} now.{typed === "0" && " With 0 it stops, but is not deleted."}
            </p>
            {scale !== undefined && (
              <p class="muted">
                {formatRefusalMessage(formatAutoscaled(row.label, scale))}.{" "}
                {desired > 0
                  ? "Only 0 is accepted here."
                  : "It starts with the nearest number in that range."}
              </p>
            )}
          </>
        ) : (
          <p>
            {desired === 1
              ? "A new replica will replace the current one."
              : `A rolling update will replace all ${desired} replicas.`}
          </p>
        )}
        {problem !== undefined && (
          <p class="bad" role="alert">
            {formatProblemSentences(problem)}
          </p>
        )}
        <p class="buttons">
          <button type="button" onClick={onClose}>
            Cancel
          </button>
          <button class="do" autofocus={change.kind === "restart"} aria-disabled={isBusy}>
            {verb}
          </button>
        </p>
      </form>
    </Dialog>
  );
}
