/** Extends the requests for the nodes' own volumes to CSI volumes. */
import type { AbandonedView, DeploymentKey } from "../../../api/deployments.ts";
import type { VolumesApi } from "../../../api/volumes.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { ProblemError, type Problem } from "../../../model/problems/problem.ts";
import type { CsiVolumeView } from "../../../model/storage/csi.ts";

/** All methods reject with ProblemError. */
export interface CsiVolumesApi {
  list(): Promise<{ readonly volumes: readonly CsiVolumeView[]; readonly unreachable: readonly string[] }>;
  /** Lets other machines detach the deployment's volumes from `node`. Returns false if none is attached there. */
  forget(key: DeploymentKey, node: string): Promise<boolean>;
  /** Deletes a volume that Muster created, or only the record of another one. Returns false if there is none. */
  remove(key: DeploymentKey, volume: string): Promise<boolean>;
}

export function withCsiVolumes(local: VolumesApi, csi: CsiVolumesApi): VolumesApi {
  return {
    list: () => local.list(),
    removeOld: (...args) => local.removeOld(...args),
    async listAll() {
      const [view, { volumes, unreachable }] = await Promise.all([local.listAll(), csi.list()]);
      return {
        ...view,
        unreachable: [...view.unreachable, ...unreachable],
        ...(volumes.length === 0 ? {} : { csi: volumes }),
      };
    },
    async remove(key, volume) {
      const { namespace, name } = key;
      try {
        await local.remove(key, volume);
      } catch (error) {
        if (name === undefined || !(error instanceof ProblemError) || error.problem.code !== "not-found")
          throw error;
        // After a migration to CSI, the user may mean the old volume of this name on another machine.
        const all = (await local.listAll()).nodes.flatMap(({ volumes }) => volumes);
        const isAmbiguous = all.some(
          (one) => one.namespace === namespace && one.name === name && one.volume === volume,
        );
        if (isAmbiguous || !(await csi.remove({ namespace, name }, volume))) throw error;
      }
    },
  };
}

/** `local` is the outcome for the data on the node's own disk. */
export async function forgetAttachments(
  csi: CsiVolumesApi,
  key: DeploymentKey,
  node: string,
  local: Outcome<AbandonedView, Problem>,
): Promise<Outcome<AbandonedView, Problem>> {
  if (!local.ok && local.error.code !== "not-found" && local.error.code !== "conflict") return local;
  try {
    if (!(await csi.forget(key, node))) return local;
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    return local.ok ? local : refused(error.problem);
  }
  const notes = local.ok ? (local.value.notes ?? ["its local volumes start empty on another machine"]) : [];
  return ok({
    notes: [
      ...notes,
      `its CSI volumes keep their data, and another machine may now detach them from ${node}`,
    ],
  });
}
