/**
 * Conversion of a deployment's private volume into a shared one. The conversion happens before any replica
 * mounts the shared volume, because the first replica would otherwise create an empty volume.
 */
import type { DeploymentId } from "../../../model/ids.ts";
import { awayDataAdvice } from "../../../model/scheduling/unschedulable.ts";
import { commandName } from "../../../model/problems/advice-text.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec, type ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { localVolumeMountsOf, sharedVolumesOf } from "../../../model/deployment/template.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { DataLocations } from "../../fleet/directory/data-locations.ts";
import type { VolumeLocations } from "../../fleet/directory/volume-locations.ts";
import type { Peers } from "../../peers/peers.ts";
import type { FleetView } from "../../cohorts/views/deployment-views.ts";
import type { WriteDeadline } from "../../cohorts/routing/write-deadline.ts";
import { mayBeApplied } from "../../peers/deadlines.ts";

export interface SharedDataPorts {
  readonly peers: Peers;
  readonly dataPlaces: Pick<DataLocations, "of">;
  readonly volumeLocations: Pick<VolumeLocations, "of">;
  readonly view: FleetView;
}

const shareTimeoutMs = 1_000;

/**
 * Converts the private volumes that `spec` declares as shared. `before` is the current template, if the
 * deployment exists. Missing data is always refused, and a failed request only for an existing deployment.
 */
export async function shareData(
  { peers, dataPlaces, volumeLocations, view }: SharedDataPorts,
  {
    deployment,
    spec,
    before,
    deadline,
  }: {
    readonly deployment: DeploymentId;
    readonly spec: DeploymentSpec;
    readonly before?: ReplicaTemplate;
    readonly deadline: WriteDeadline;
  },
): Promise<Problem | undefined> {
  const volumes = sharedVolumesOf(spec).filter(
    (volume) => before === undefined || hasPrivateVolume(before, volume),
  );
  // The node that exports a replicated volume shares it afterwards.
  if (volumes.length === 0 || before?.copies !== undefined) return undefined;
  // The node with the newest data comes first.
  const nodes = new Set((await dataPlaces.of(deployment)).map(({ node }) => node));
  for (const volume of volumes) {
    if (nodes.size === 0 || (await volumeLocations.of(volume)) !== undefined) continue;
    for (const node of nodes) {
      await deadline.beginWrite();
      const [name, where] = [deploymentName(spec), view.member(node)?.name ?? node];
      try {
        const { isShared, refusal } = await peers.call(
          node,
          methods.shareVolume,
          { deployment, volume },
          shareTimeoutMs,
        );
        if (isShared) break;
        if (refusal !== undefined)
          return {
            code: "conflict",
            message: `${name} cannot share ${volume}: on ${where}, ${refusal}`,
            next: `mount its disk, restore a backup, or abandon the data with ${commandName(before === undefined ? "remove-data" : "forget-data")}`,
          };
      } catch (error) {
        if (mayBeApplied(error)) deadline.noteUnknownOutcome();
        if (before === undefined) continue;
        return {
          code: "unreachable",
          message: `${name} cannot share ${volume}: the request to ${where}, which has the volume's data, failed: ${String(error)}`,
          ...awayDataAdvice(name, where),
        };
      }
    }
  }
  return undefined;
}

function hasPrivateVolume(template: ReplicaTemplate, volume: string): boolean {
  return localVolumeMountsOf(template).some(
    (mount) => mount.shared !== true && volume.endsWith(`/${mount.volume}`),
  );
}
