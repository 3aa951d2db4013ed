/** Recreates a deployment from a backup. */
import { deploymentIdOf, templateHashOf, volumeIdOf } from "../../../wire/encoding/digest.ts";
import { successionOfRestore } from "../../../core/bootstrap/succession.ts";
import { bootstrapCohort, type BootstrapPorts } from "../../bootstrap/bootstrap-node.ts";
import type { SavedDeployment } from "../../identity/pending-restore.ts";
import { firstPins } from "./image-tags.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { DataLocations } from "../../fleet/directory/data-locations.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { keepsData, keepsOwnData, sharedVolumesOf } from "../../../model/deployment/template.ts";
import type { VolumeLocations } from "../../fleet/directory/volume-locations.ts";
import type { VolumeStore } from "../../../ports/volume-store.ts";
import type { WriteResponse } from "../../../api/writes.ts";
import { refused, type Outcome } from "../../../model/outcome.ts";
import { withRestrictionsOf } from "../../../model/ingress/restrictions.ts";
import { lookUp, type LookUpPorts } from "./look-up.ts";

/**
 * The new epoch is one higher than the saved one, so that the new lineage takes precedence if machines with the old
 * cohort come back. Returns undefined if the fleet already has the deployment at an epoch later than the saved one.
 */
export async function restoreDeployment(
  ports: BootstrapPorts & SavedDataPorts & LookUpPorts,
  saved: SavedDeployment,
): Promise<Outcome<WriteResponse, Problem> | undefined> {
  const { record } = await lookUp(ports, deploymentIdOf(saved.spec.namespace, saved.spec.name));
  if (record !== undefined && record.epoch > saved.epoch) return undefined;
  const problem = await registerSavedData(ports, saved);
  if (problem !== undefined) return refused(problem);
  // The fleet may have restricted the deployment's hosts after the backup.
  const spec = withRestrictionsOf(saved.spec, record?.declaration?.spec ?? saved.spec);
  return bootstrapCohort(ports, restoreRequestOf({ ...saved, spec }));
}

function restoreRequestOf(saved: SavedDeployment): Parameters<typeof bootstrapCohort>[1] {
  const { spec, epoch, isClosed } = saved;
  const deployment = deploymentIdOf(spec.namespace, spec.name);
  return {
    deployment,
    spec,
    templateHash: templateHashOf(spec.template),
    ...firstPins(spec, saved),
    ...omitUndefined({ lastRun: saved.lastRun }),
    requestId: "restore",
    ...successionOfRestore(deployment, epoch + 1),
    offerResults: undefined,
    mayWait: true,
    hasBegun: true,
    ...(isClosed === true ? {} : { isOpen: true }),
  };
}

interface SavedDataPorts {
  readonly dataPlaces: Pick<DataLocations, "register" | "ofReplica">;
  readonly volumeLocations: Pick<VolumeLocations, "registerSaved">;
  readonly volumes: Pick<VolumeStore, "owners">;
}

/**
 * Enters the backup's data locations in the directory, so that the replicas wait for their machines or a restore.
 * The entries have the time 0, so any entry from a machine itself takes precedence.
 */
async function registerSavedData(
  { dataPlaces, volumeLocations, volumes }: SavedDataPorts,
  { spec, copies = [], dataNodes = [] }: SavedDeployment,
): Promise<Problem | undefined> {
  const deployment = deploymentIdOf(spec.namespace, spec.name);
  // A surviving machine has a new ID, and its replicas continue on its plain volumes.
  const local = dataNodes.length === 0 ? [] : await volumes.owners();
  const usesOf = (id: string) => local.find(({ owner }) => owner.deployment === id)?.uses;
  const hasCopies = spec.template.copies !== undefined;
  const [first] = hasCopies ? [] : dataNodes;
  for (const volume of sharedVolumesOf(spec))
    if (first !== undefined && usesOf(volumeIdOf(volume)) === undefined)
      await volumeLocations.registerSaved(volume, first.node);
  const hasOwnData = hasCopies || keepsOwnData(spec.template) || !keepsData(spec.template);
  const own = (hasOwnData ? dataNodes : []).filter(
    ({ replica }) => usesOf(deployment)?.some((use) => (use.replica ?? replica) === replica) !== true,
  );
  for (const saved of [...own, ...copies.map((copy) => ({ ...copy, isCopy: true as const }))]) {
    const { replica, node } = saved;
    await dataPlaces.register(deployment, { ...saved, atMs: 0 });
    if (!(await dataPlaces.ofReplica(deployment, replica)).some((place) => place.node === node))
      return {
        code: "internal",
        message: `failed to record which machines have the volumes of ${deploymentName(spec)}`,
        next: "start the agent again to resume the restore",
      };
  }
  return undefined;
}
