/** The volumes on a node. For a node that does not respond, the list comes from the deployments' records. */
import { formatByteSize } from "../../../../format/bytes.ts";
import { displayedCopies, formatCopyState } from "../../../../format/copies-status.ts";
import { sanitize } from "../../../../model/sanitize.ts";
import type { NodeData } from "../../page-messages.ts";
import type { FleetViewModel, NodeRow } from "../../state/view-model.ts";
import { hrefOf } from "../route.ts";
import { sentence } from "../sentences.ts";
import { Table } from "../table.tsx";
import { useAnswer } from "../use-answer.ts";
import { Name, ReadFailure } from "../widgets.tsx";
import { isSharedVolume } from "../../../../model/storage/volumes.ts";

interface VolumeRow {
  readonly namespace: string;
  readonly name?: string;
  readonly volume: string;
  /** Set for a copy of a replicated volume. */
  readonly replica?: number;
  readonly state: string;
  readonly bytes?: number | undefined;
}

/** Each read measures the size of the node's volumes. */
const pollIntervalMs = 60_000;

export function Data({
  machine,
  viewModel,
}: {
  readonly machine: NodeRow;
  readonly viewModel: FleetViewModel;
}) {
  const recorded = recordedVolumes(machine, viewModel);
  const revision = [
    machine.status,
    machine.replicas,
    recorded.length,
    Math.floor(viewModel.nowMs / pollIntervalMs),
  ].join();
  const { answer, problem } = useAnswer("nodeData", { node: machine.is.name }, revision);
  const isListed = answer !== undefined && problem === undefined && !machine.isUnresponsive;
  const volumes = isListed ? listedVolumes(answer, recorded) : recorded;
  return (
    <section>
      <h2>Data</h2>
      {isListed && volumes.length === 0 && <p class="muted">No volumes.</p>}
      <Table heads={["Volume", "Deployment", "State", "Size"]} items={volumes}>
        {({ namespace, name, volume, state, bytes }, at) => {
          const owner = viewModel.rows.find((row) => row.name === `${namespace}/${name}`);
          const shared = isSharedVolume({ name, volume }) ? `shared in ${namespace}` : undefined;
          return (
            <tr key={at}>
              <th scope="row">
                <Name text={volume} />
              </th>
              <td>
                {owner === undefined ? (
                  <Name text={shared ?? `${namespace}/${name}`} />
                ) : (
                  <a href={hrefOf(owner.name)}>
                    <Name text={shared ?? owner.label} />
                  </a>
                )}
              </td>
              <td>
                <small>{sanitize(state)}</small>
              </td>
              <td class="figure">{formatByteSize(bytes)}</td>
            </tr>
          );
        }}
      </Table>
      {machine.criticalText !== "" && <p class="remark">{sentence(machine.criticalText)}</p>}
      {machine.isUnresponsive ? (
        <p class="remark">
          The node does not respond, so only the volumes that deployments have recorded are listed.
        </p>
      ) : (
        <ReadFailure problem={problem} />
      )}
    </section>
  );
}

function recordedVolumes({ id }: NodeRow, { rows, nowMs }: FleetViewModel): readonly VolumeRow[] {
  return rows.flatMap(({ is, key }) => {
    const states: readonly Pick<VolumeRow, "replica" | "state">[] =
      is?.copies?.flatMap((slot) =>
        displayedCopies(slot)
          .filter(({ node }) => node === id)
          .map((copy) => ({ replica: slot.replica, state: formatCopyState(copy, nowMs) })),
      ) ?? (is?.homes?.some(({ node }) => node === id) === true ? [{ state: "only copy" }] : []);
    return states.flatMap(
      (state) => is?.outline.dataVolumes.map((volume) => ({ ...key, volume, ...state })) ?? [],
    );
  });
}

function listedVolumes(
  { volumes, oldCopies }: NodeData,
  recorded: readonly VolumeRow[],
): readonly VolumeRow[] {
  return [
    ...volumes.map(({ copy, ...one }) => {
      if (copy === undefined) return { ...one, state: one.isInUse ? "in use" : "not in use" };
      const known = recorded.find(
        ({ namespace, name, replica }) =>
          namespace === one.namespace && name === one.name && replica === copy.replica,
      );
      return { ...one, state: known?.state ?? "copy that no deployment lists", bytes: copy.usedBytes };
    }),
    ...oldCopies.map((one) => ({
      ...one,
      state: one.movedTo === undefined ? "old copy" : "old copy from before a move",
    })),
  ];
}
