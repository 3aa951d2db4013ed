/**
 * Validation of a one-off run, and the secret files that the run inherits from its source: the deployment on
 * which it is based.
 */
import type { DeploymentsApi } from "../../../api/deployments.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { Confinement } from "../../../model/permissions/confinement.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { dataVolumesOf, isLocalVolume, keepsOwnData } from "../../../model/deployment/template.ts";
import { sealedSpec } from "../../cohorts/specs/sealed-spec.ts";
import { sourceProblem } from "../../containers/chosen-container.ts";
import type { DataLocations } from "../../fleet/directory/data-locations.ts";
import { sourceDataNode } from "../../bootstrap/one-off-data.ts";
import type { FileSeal } from "../../identity/file-seal.ts";
import { asGuest } from "../../../model/storage/guest.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { csiVolumesOf } from "../../../model/storage/csi.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { workloadOf } from "../../../model/deployment/workload.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { withReach } from "./stored-reach.ts";

export interface OneOffPorts {
  readonly dataPlaces: Pick<DataLocations, "of">;
  readonly seal: FileSeal;
  readonly discovery: Discovery;
}

/**
 * Returns the spec with omitted secret files filled in from the source deployment. A spec that is not a
 * one-off is unchanged.
 */
export async function withSource(
  { dataPlaces, seal, discovery }: OneOffPorts,
  deployments: Pick<DeploymentsApi, "inspect">,
  spec: DeploymentSpec,
  confinement: Confinement,
): Promise<Outcome<DeploymentSpec, Problem>> {
  const { namespace, template } = spec;
  const { from, replica = 0 } = template.oneOff ?? {};
  if (
    template.oneOff !== undefined &&
    (spec.replicas > 1 || (spec.place?.everywhere ?? spec.job ?? spec.scale) !== undefined)
  )
    return refused({
      code: "invalid-spec",
      message: `${deploymentName(spec)} is a one-off run, so it can have only one replica and cannot be a job`,
    });
  if (from === undefined) return ok(spec);
  const source = await deployments.inspect({ namespace, name: from });
  if (!source.ok) return source;
  const barred = confinement.isConfined === true ? sourceProblem(source.value) : undefined;
  if (barred !== undefined) return refused(barred);
  const taken = takenVolumeProblem(source.value, replica, spec);
  if (taken !== undefined) return refused(taken);
  const { reach, networkMode } = source.value.spec.template;
  const run = withReach(discovery, spec, (reach ?? networkMode) === undefined, source.value.spec);
  if (keepsOwnData(template) && isReplicated(source.value)) {
    const guest = asGuestOf(source.value, replica, run);
    return guest.ok ? sealedSpec(guest.value, source.value.spec, seal, confinement) : guest;
  }
  // The source replica must already have its volumes. If the one-off run created the volumes, the source
  // replica might later be scheduled on another node, away from them.
  if (
    keepsOwnData(template) &&
    (await sourceDataNode(dataPlaces, { namespace, from, replica })) === undefined
  )
    return refused({
      code: "conflict",
      message: `replica ${replica} of ${namespace}/${from} has no volumes on any machine yet, so they cannot be mounted`,
      next: "start that replica once, or make the volume shared",
    });
  return sealedSpec(run, source.value.spec, seal, confinement);
}

/** Refuses a run that would wait for a CSI volume for as long as the source's replica runs. */
function takenVolumeProblem(
  source: DeploymentView,
  replica: number,
  { template }: DeploymentSpec,
): Problem | undefined {
  const hasEnded = source.replicas.some((one) => one.replica === replica && one.phase === "completed");
  if (workloadOf(source.spec).kind === "job" || replica >= source.desired || hasEnded) return undefined;
  const taken = csiVolumesOf(source.spec.template).find(
    ({ volume, csi }) => csi.access !== "many" && csiVolumesOf(template).some((one) => one.volume === volume),
  );
  const deployment = deploymentName(source);
  return (
    taken && {
      code: "conflict",
      message: `the CSI volume ${taken.volume} has one writer, and replica ${replica} of ${deployment} uses it`,
      ...advise`run the command inside that replica, or stop the deployment first: ${{ kind: "stop", deployment }} --wait`,
    }
  );
}

/** Also true after `copies` was removed, until a start has turned the image into plain volumes. */
function isReplicated({ spec, copies = [] }: DeploymentView): boolean {
  return spec.template.copies !== undefined || copies.length > 0;
}

/** Returns the spec with the source's volumes mounted through its running replica. */
function asGuestOf(
  source: DeploymentView,
  replica: number,
  spec: DeploymentSpec,
): Outcome<DeploymentSpec, Problem> {
  const name = deploymentName(source);
  const isMounted = source.replicas.some(
    (one) => one.replica === replica && ["starting", "running", "backoff"].includes(one.phase),
  );
  if (!isMounted || source.spec.template.copies === undefined)
    return refused({
      code: "conflict",
      message: `the volumes of ${name} are replicated, so a one-off run can mount them only while replica ${replica} runs`,
      next: `${replica < source.desired ? "try again when it runs" : `start ${name}`}; to keep its program away from the data, give it another command, such as sleep infinity`,
    });
  const volumes = dataVolumesOf(source.spec.template);
  const from = replica === 0 ? source.name : `${source.name}/${replica}`;
  const template = asGuest(spec.template, (mount) =>
    isLocalVolume(mount) && (mount.cache ?? mount.shared) === undefined && volumes.includes(mount.volume)
      ? from
      : undefined,
  );
  const [other] = dataVolumesOf(template);
  if (other === undefined) return ok({ ...spec, template });
  const message = `${name} has no volume ${other}, and a one-off run cannot add one to replicated volumes`;
  return refused({ code: "invalid-spec", message, next: "mount a host directory instead" });
}
