/** `muster volume ls --snapshots`, and the note about the snapshots that outlive their data. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { counted, joined } from "../../../format/counting.ts";
import { formatAge } from "../../../format/duration.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { volumeOfHolderName } from "../../../model/storage/guest-volume.ts";
import {
  formatData,
  isFinished,
  matchesData,
  type DataRef,
  type SnapshotView,
} from "../../../model/storage/snapshot.ts";
import { formatSize } from "../../images/image-format.ts";
import { show } from "../../root.ts";
import type { CliContext } from "../../terminal/console.ts";
import { formatTable } from "../../terminal/table.ts";
import { formatCopied, formatStage, printNotes } from "./progress.ts";
import { snapshotArgument } from "./snapshot-argument.ts";

type Flags = { readonly json?: true };

export function withArguments(snapshots: readonly SnapshotView[]) {
  const byName = Map.groupBy(snapshots, ({ name }) => name);
  return snapshots.map((one) => ({ snapshot: snapshotArgument(one, byName.get(one.name) ?? []), ...one }));
}

export async function listSnapshots(
  context: CliContext,
  flags: Flags,
  client: MusterClient,
  namespace: string | undefined,
): Promise<void> {
  const { snapshots, operations, unreachable } = await client.snapshots.list(omitUndefined({ namespace }));
  await show(context, flags, withArguments(snapshots), (rows) =>
    formatTable(
      ["SNAPSHOT", "VOLUMES", "NODE", "SIZE", "TAKEN"],
      rows
        .toSorted((a, b) => formatData(a.of).localeCompare(formatData(b.of)))
        .map(({ snapshot, name, volumes, nodeName, bytes, atMs, by }) => [
          snapshot,
          volumes.join(","),
          nodeName,
          formatSize(bytes),
          `${formatAge(Date.now() - atMs)} ago${by === undefined ? "" : ` by ${by}`}${snapshot.endsWith(`@${name}`) ? "" : `, as ${name}`}`,
        ]),
    ),
  );
  const active = operations
    .filter((one) => !isFinished(one))
    .map(
      (one) =>
        `the ${one.kind} of ${formatData(one.of)} on ${one.nodeName} is in progress: ${formatStage(one)}${formatCopied(one)}`,
    );
  await printNotes(context, flags, active);
  if (unreachable.length > 0)
    await context.console.writeError(
      `note: this list may be incomplete: no response from ${unreachable.join(", ")}\n`,
    );
}

/** Prints a note if deleted deployments or removed volumes have snapshots. A failed listing fails no command. */
export async function noteRemainingSnapshots(
  context: CliContext,
  flags: Flags,
  client: MusterClient,
  removed: readonly DataRef[],
): Promise<void> {
  if (flags.json === true) return;
  for (const [namespace, data] of Map.groupBy(removed, (one) => one.namespace)) {
    const { snapshots = [] } = (await client.snapshots.list({ namespace }).catch(() => undefined)) ?? {};
    const kept = snapshots.filter((snapshot) => data.some((one) => hasDataOf(snapshot, one)));
    if (kept.length === 0) continue;
    const owners = joined(kept.map(({ of }) => formatData(of)));
    const size = formatSize(kept.reduce((sum, { bytes }) => sum + bytes, 0));
    await printNotes(context, flags, [
      `${counted(kept.length, "snapshot")} of ${owners} (${size}) ${kept.length === 1 ? "remains" : "remain"}; see muster volume ls --snapshots -n ${namespace}`,
    ]);
  }
}

/** A replica's snapshot also contains the plain shared volumes that the replica mounts. */
function hasDataOf({ of, volumes }: SnapshotView, { namespace, name, volume = "" }: DataRef): boolean {
  if (name === undefined) return volumes.includes(volume);
  const held = volumeOfHolderName(name);
  return matchesData(held === undefined ? { namespace, name } : { namespace, volume: held }, of);
}
