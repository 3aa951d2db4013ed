/** Draining a node: the buttons, the preview in the dialog, and the progress. */
import { useState } from "preact/hooks";
import type { Held } from "../../../../client/waiting/drained.ts";
import { sanitize } from "../../../../model/sanitize.ts";
import type { DrainStatus } from "../../page-messages.ts";
import type { NodeRow } from "../../state/view-model.ts";
import { Confirm } from "../confirm.tsx";
import { callServer } from "../connection.ts";
import { sentence } from "../sentences.ts";
import { Table } from "../table.tsx";
import { useAnswer } from "../use-answer.ts";
import { Command, Name, ReadFailure, useWithTarget } from "../widgets.tsx";
import { countedWithVolumes } from "../../../../format/volume-names.ts";

export function DrainButtons({ machine: { is, name } }: { readonly machine: NodeRow }) {
  const [asked, ask] = useState<"drain" | "uncordon">();
  const close = (): void => ask(undefined);
  const { condition = "open", name: node } = is;
  return (
    <div class="actions">
      {["open", "cordoned"].includes(condition) && (
        <button type="button" class="offer" onClick={() => ask("drain")}>
          Drain
        </button>
      )}
      {["draining", "cordoned"].includes(condition) && (
        <button type="button" class="offer" onClick={() => ask("uncordon")}>
          Uncordon
        </button>
      )}
      {asked === "drain" && <DrainDialog node={node} onClose={close} />}
      {asked === "uncordon" && (
        <Confirm
          title={`Uncordon ${name}?`}
          verb="Uncordon"
          send={() => callServer("uncordon", { node })}
          onClose={close}
        >
          <p>The node will accept replicas again. Replicas that have moved stay on their new nodes.</p>
        </Confirm>
      )}
    </div>
  );
}

function DrainDialog({ node, onClose }: { readonly node: string; readonly onClose: () => void }) {
  const { answer, problem } = useAnswer("drainStatus", { node });
  return (
    <Confirm
      title={`Drain ${sanitize(node)}?`}
      verb="Drain"
      isLoading={(answer ?? problem) === undefined}
      send={() => callServer("drain", { node })}
      onClose={onClose}
    >
      <p>
        The node will accept no new replicas until you uncordon it.
        {answer !== undefined &&
          answer.going.length > 0 &&
          ` Muster will try to move ${countedWithVolumes(answer.going, "replica")} off it.`}
      </p>
      {answer !== undefined && <Staying node={node} status={answer} />}
      {answer !== undefined && <Notes status={answer} />}
      <ReadFailure problem={problem} />
    </Confirm>
  );
}

interface ProgressProps {
  readonly node: string;
  readonly revision: string;
  /** Whether the user sees only some namespaces, so that other replicas may remain. */
  readonly isPartial: boolean;
}

export function DrainProgress({ node, revision, isPartial }: ProgressProps) {
  const { answer, problem } = useAnswer("drainStatus", { node }, revision);
  const done = isPartial ? "No replica that you can see is left to move." : "No replica is left to move.";
  return (
    <section>
      <h2>Drain</h2>
      {answer !== undefined && problem === undefined && (
        <>
          <p role="status">
            {answer.going.length === 0
              ? done
              : `${countedWithVolumes(answer.going, "replica")} must still move:`}
          </p>
          <HeldReplicas replicas={answer.going} />
          <Staying node={node} status={answer} />
          <Notes status={answer} />
        </>
      )}
      <ReadFailure problem={problem} />
    </section>
  );
}

function Notes({ status: { notes } }: { readonly status: DrainStatus }) {
  return (
    <>
      {notes.map((note) => (
        <p key={note} class="bad">
          {sentence(note)}
        </p>
      ))}
    </>
  );
}

function Staying({ node, status: { staying } }: { readonly node: string; readonly status: DrainStatus }) {
  const withTarget = useWithTarget();
  if (staying.length === 0) return null;
  return (
    <>
      <p>These {staying.some(({ isVolume }) => isVolume) ? "" : "replicas "}stay on the node:</p>
      <HeldReplicas replicas={staying} />
      {staying.some((one) => one.hasData) && (
        <p class="remark">
          To move the data too, run{" "}
          <Command text={withTarget(sanitize(`muster node drain ${node} --move-data`))} />
        </p>
      )}
    </>
  );
}

function HeldReplicas({ replicas }: { readonly replicas: readonly Held[] }) {
  return (
    <Table heads={["Replica", "Reason"]} items={replicas} few={5}>
      {({ replica, reason = "" }, at) => (
        <tr key={at}>
          <th scope="row">
            <Name text={replica} />
          </th>
          <td class="end">
            <small>{sanitize(reason)}</small>
          </td>
        </tr>
      )}
    </Table>
  );
}
