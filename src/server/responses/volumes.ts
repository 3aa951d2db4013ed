/** Response schemas for volumes, their moves and their snapshots. */
import { array, boolean, exactOptional, literal, number, strictObject, string } from "valibot";
import type { VolumesView } from "../../model/views.ts";
import { moveViewOf, oldCopyViewOf } from "../../wire/rpc/volume-moves.ts";
import type { Checked } from "../../wire/schemas/template.ts";
import { volumeViewOf } from "../../wire/views/deployments.ts";
import { pageEntries } from "../../wire/views/page.ts";
import type { KeptCopyView, VerifyResponse, VolumeNodes } from "../../api/volumes.ts";
import type { ViewRules } from "../../wire/views/view-rules.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { SnapshotsView } from "../../model/storage/snapshot.ts";
import { snapshotOperationOf, snapshotViewOf } from "../../wire/rpc/snapshots.ts";

export function volumeResponsesOf(rules: ViewRules, problem: Checked<Problem>) {
  const volumes = array(volumeViewOf(rules));
  const move = moveViewOf(rules);
  const unreachable = array(string());
  const oldCopies = exactOptional(array(oldCopyViewOf(rules)));
  const allVolumes: Checked<VolumesView> = strictObject({
    nodes: array(strictObject({ node: string(), nodeName: string(), volumes, oldCopies })),
    lost: exactOptional(array(strictObject({ node: string(), nodeName: string() }))),
    csi: exactOptional(
      array(
        strictObject({
          namespace: string(),
          name: string(),
          volume: string(),
          driver: string(),
          id: exactOptional(string()),
          storageName: exactOptional(string()),
          bytes: exactOptional(number()),
          attachedTo: array(string()),
          usedAtMs: number(),
          isDeleting: exactOptional(literal(true)),
        }),
      ),
    ),
    unreachable,
    ...pageEntries,
  });
  const volumeNodes: Checked<VolumeNodes> = strictObject({
    nodes: array(strictObject({ node: string(), nodeName: string() })),
  });
  const verifyStarted: Checked<VerifyResponse> = strictObject({
    replicas: array(rules.count),
    index: rules.count,
  });
  const keptCopy: Checked<KeptCopyView> = strictObject({
    replica: rules.count,
    node: string(),
    nodeName: string(),
    isCurrent: boolean(),
    notes: array(string()),
  });
  const moves = strictObject({ moves: array(move), unreachable });
  const snapshotOperation = snapshotOperationOf(rules, problem);
  const snapshots: Checked<SnapshotsView> = strictObject({
    snapshots: array(snapshotViewOf(rules)),
    operations: array(snapshotOperation),
    unreachable,
    roomBytes: exactOptional(number()),
  });
  return {
    volumes,
    move,
    moves,
    snapshots,
    snapshotOperation,
    allVolumes,
    volumeNodes,
    verifyStarted,
    keptCopy,
  };
}
