/** Extends the requests for the nodes' own volumes to CSI volumes. */
import type { AbandonedView, DeploymentKey, DeploymentsApi } from "../../../api/deployments.ts";
import type { VolumesApi } from "../../../api/volumes.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { ProblemError, type Problem } from "../../../model/problems/problem.ts";
import type { CsiVolumeView } from "../../../model/storage/csi.ts";
import { advise, removeVolumeCommand } from "../../../model/problems/advice-text.ts";
import { declaredVolumeProblem } from "../../../model/storage/volume-users.ts";
import { isKnown } from "../../../model/deployment/listed-deployment.ts";
import type { StoredVolume } from "../../../model/quota/storage.ts";
import { checkClient } from "../../peers/deadlines.ts";

/** All methods reject with ProblemError. */
export interface CsiVolumesApi {
  list(): Promise<{ readonly volumes: readonly CsiVolumeView[]; readonly unreachable: readonly string[] }>;
  /** Returns the volumes that Muster has created, or is creating, for the namespace. */
  created(namespace: string): Promise<readonly StoredVolume[]>;
  /** Lets other machines detach the deployment's volumes from `node`. Returns false if none is attached there. */
  forget(
    key: DeploymentKey,
    node: string,
    authorize: () => Promise<void>,
    isDryRun: boolean,
  ): Promise<boolean>;
  driverOf(key: DeploymentKey, volume: string): Promise<string | undefined>;
  /** Deletes a volume that Muster created, or only the record of another one. Returns false if there is none. */
  remove(key: DeploymentKey, volume: string, driver: string, force: boolean): Promise<boolean>;
}

export function withCsiVolumes(
  local: VolumesApi,
  csi: CsiVolumesApi,
  deployments: Pick<DeploymentsApi, "list">,
): VolumesApi {
  return {
    list: () => local.list(),
    locate: (data) => local.locate(data),
    removeOld: (...args) => local.removeOld(...args),
    removeReplicated: (...args) => local.removeReplicated(...args),
    async listAll(selection) {
      // The first page has the CSI volumes, which belong to no node.
      if ((selection?.after ?? selection?.node) !== undefined) return local.listAll(selection);
      const [view, { volumes, unreachable }] = await Promise.all([local.listAll(selection), csi.list()]);
      return {
        ...view,
        unreachable: [...view.unreachable, ...unreachable],
        ...(volumes.length === 0 ? {} : { csi: volumes }),
      };
    },
    // A CSI volume is named `VOLUME@DRIVER`, because after a migration a local volume has the same name.
    async remove(key, text, node, force = false) {
      const { namespace, name } = key;
      if (name === undefined || node !== undefined) return local.remove(key, text, node);
      const [volume = "", driver] = text.split(/@(.*)/);
      if (driver !== undefined) {
        // For a deployment with replicas, the volume's attachments give a more precise refusal.
        const idle = (await deployments.list(namespace)).filter((one) => isKnown(one) && one.desired === 0);
        const problem = declaredVolumeProblem({ ...key, volume }, idle);
        if (problem !== undefined) throw new ProblemError(problem);
        await checkClient(key);
        if (await csi.remove({ namespace, name }, volume, driver, force)) return;
        throw new ProblemError({
          code: "not-found",
          message: `${namespace}/${name} has no volume ${volume} with the CSI driver ${driver}`,
          ...advise`${{ kind: "list-volumes" }} lists the volumes`,
        });
      }
      try {
        await local.remove(key, volume);
      } catch (error) {
        if (!(error instanceof ProblemError) || error.problem.code !== "not-found") throw error;
        const found = await csi.driverOf({ namespace, name }, volume).catch(() => undefined);
        if (found === undefined) throw error;
        const next = `to delete the CSI volume of that name, run ${removeVolumeCommand(key, `${volume}@${found}`)}`;
        throw new ProblemError({ code: "not-found", message: error.message, next }, { cause: error });
      }
    },
  };
}

/** `local` is the outcome for the data on the node's own disk. */
export async function forgetAttachments(
  forget: () => Promise<boolean>,
  node: string,
  local: Outcome<AbandonedView, Problem>,
): Promise<Outcome<AbandonedView, Problem>> {
  if (!local.ok && local.error.code !== "not-found" && local.error.code !== "conflict") return local;
  try {
    if (!(await forget())) return local;
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    return local.ok ? local : refused(error.problem);
  }
  const notes = local.ok ? (local.value.notes ?? ["its local volumes start empty on another machine"]) : [];
  return ok({
    notes: [
      ...notes,
      `its CSI volumes keep their data, and another machine may now detach them from ${node}; they are corrupted if ${node} still writes to them`,
    ],
  });
}
