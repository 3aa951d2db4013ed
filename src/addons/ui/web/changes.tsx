/** Changes to deployments. Any component can propose a change, and a shared dialog asks for confirmation. */
import { createContext, type ComponentChildren } from "preact";
import { useContext, useEffect, useState } from "preact/hooks";
import { counted } from "../../../format/counting.ts";
import type { DeploymentName } from "../../../model/ids.ts";
import { formatRefusalMessage } from "../../../format/refusal.ts";
import { formatAutoscaled, withCurrentReplicaCount } from "../../../model/deployment/autoscaling.ts";
import type { DeploymentRow } from "../state/deployment-row.ts";
import { Confirm } from "./confirm.tsx";
import { callServer } from "./connection.ts";
import { formatProblemSentences, sentence, withNotes } from "./sentences.ts";
import { useAnswer } from "./use-answer.ts";
import { Name, useWithTarget } from "./widgets.tsx";

export type Change =
  | { readonly kind: "scale"; readonly deployment: DeploymentName; readonly replicas: number }
  | { readonly kind: "rollback"; readonly deployment: DeploymentName; readonly to: number }
  | { readonly kind: "restart" | "run"; readonly deployment: DeploymentName };

export type Propose = (change: Change) => void;

const Proposing = createContext<Propose | undefined>(undefined);

/** Returns the function that proposes a change, or undefined for a read-only user. */
export function usePropose(): Propose | undefined {
  return useContext(Proposing);
}

const Announcing = createContext((_result: string): void => {});

/** Returns the function that briefly shows the result of a change. */
export function useAnnounce(): (result: string) => void {
  return useContext(Announcing);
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
      <Announcing.Provider value={setDone}>{children}</Announcing.Provider>
      {change !== undefined && row !== undefined && (
        <ConfirmDialog change={change} row={row} onDone={setDone} onClose={() => propose(undefined)} />
      )}
      <footer aria-live="polite">{done !== "" && <p class="done">{done}</p>}</footer>
    </Proposing.Provider>
  );
}

interface DialogProps {
  readonly row: DeploymentRow;
  readonly onDone: (text: string) => void;
  readonly onClose: () => void;
}

function ConfirmDialog({ change, ...props }: DialogProps & { readonly change: Change }) {
  if (change.kind === "scale") return <ScaleDialog {...props} initial={change.replicas} />;
  if (change.kind === "rollback") return <RollbackDialog {...props} to={change.to} />;
  const {
    row: { label, key, is },
    onDone,
    onClose,
  } = props;
  if (change.kind === "run")
    return (
      <Confirm
        title={`Run ${label} now?`}
        verb="Run now"
        onClose={onClose}
        send={async () => onDone(withNotes(`Requested a run of ${label}.`, await callServer("run", key)))}
      >
        <p>
          The job will run once with its current version.
          {is?.job?.schedule !== undefined && " Its schedule stays the same."}
        </p>
      </Confirm>
    );
  return (
    <Confirm
      title={`Restart ${label}?`}
      verb="Restart"
      onClose={onClose}
      send={async () => onDone(withNotes(`Restarting ${label}.`, await callServer("restart", key)))}
    >
      <p>
        {is?.desired === 1
          ? "A new replica will replace the current one."
          : `A rolling update will replace all ${is?.desired ?? 0} replicas.`}
      </p>
    </Confirm>
  );
}

/** Returns the warning that GitOps or Helm can revert a change: empty if neither can, and undefined while unknown. */
function useRevertWarning({ key }: DeploymentRow): string | undefined {
  const { answer, problem } = useAnswer("management", key);
  const withTarget = useWithTarget();
  return problem === undefined
    ? answer?.map((note) => sentence(withTarget(note))).join(" ")
    : `Cannot check whether GitOps will revert this change. ${formatProblemSentences(problem)}`;
}

function ScaleDialog({ row, initial, onDone, onClose }: DialogProps & { readonly initial: number }) {
  const [typed, setTyped] = useState(`${initial}`);
  const warning = useRevertWarning(row);
  const { desired = 0, scale } = row.is ?? {};
  async function send(): Promise<void> {
    const notes = await callServer("scale", { ...row.key, replicas: Number(typed) });
    const { replicas } = withCurrentReplicaCount(undefined, { replicas: Number(typed), scale });
    onDone(withNotes(`Scaling ${row.label} to ${counted(replicas, "replica")}.`, notes));
  }
  return (
    <Confirm title={`Scale ${row.label}?`} verb="Scale" send={send} onClose={onClose}>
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
          {desired > 0 ? "Only 0 is accepted here." : "It starts with the nearest number in that range."}
        </p>
      )}
      <p class="bad" role="status">
        {warning}
      </p>
    </Confirm>
  );
}

function RollbackDialog({ row, to, onDone, onClose }: DialogProps & { readonly to: number }) {
  const warning = useRevertWarning(row);
  const { label, key, is, job } = row;
  const target = is?.rollout?.former.find(({ version }) => version === to);
  const hasFailed = target?.outcome === "failed";
  async function send(): Promise<void> {
    const notes = await callServer("rollback", { ...key, to });
    const result = hasFailed
      ? `Trying version ${to} of ${label} again.`
      : `Rolling ${label} back to version ${to}.`;
    onDone(withNotes(result, [warning ?? "", ...notes]));
  }
  return (
    <Confirm
      title={hasFailed ? `Try version ${to} of ${label} again?` : `Roll ${label} back to version ${to}?`}
      verb={hasFailed ? "Try again" : "Roll back"}
      isLoading={warning === undefined}
      send={send}
      onClose={onClose}
    >
      <p>
        {job === undefined
          ? "A rolling update will return to"
          : job.schedule === undefined
            ? "The job will run again with"
            : "Later runs will use"}{" "}
        <Name text={target?.images ?? "the image"} /> and the settings of that version.
        {target?.outcome === "failed" && " That version has failed before."}
      </p>
      <p class="muted">
        Volumes keep their data. Shared secrets and configs keep their current values, but values from the
        manifest or from Kubernetes objects are rolled back.
      </p>
      <p class="bad" role="status">
        {warning}
      </p>
    </Confirm>
  );
}
