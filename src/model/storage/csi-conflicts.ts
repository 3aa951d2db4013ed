/** The rules for the `csi` fields of a spec. The manifest and the API share them. */
import type { DeploymentSpec, ReplicaTemplate } from "../deployment/spec.ts";
import { allVolumeMountsOf, isLocalVolume, type VolumeMount } from "../deployment/template.ts";
import { csiMountsOf, type CsiMount } from "./csi.ts";
import { runtimeKindOf, supports } from "../runtimes/runtime-table.ts";
import type { CsiDefaults } from "./sources.ts";

type Spec = Pick<DeploymentSpec, "template" | "replicas"> & {
  readonly place?: { readonly everywhere?: boolean | undefined } | undefined;
  readonly scale?: { readonly max: number } | undefined;
  readonly guarantee?: string | undefined;
  readonly job?: unknown;
  readonly sleep?: unknown;
  readonly update?: { readonly order?: string } | undefined;
};

/** The specification's limit for a map. */
const parametersLengthMax = 4_096;
const idLengthMax = 1_024;

export function csiConflict(spec: Spec): string | undefined {
  const driver = driverConflict(spec);
  if (driver !== undefined) return `a CSI driver ${driver}`;
  for (const mount of csiMountsOf(spec.template)) {
    const conflict =
      mountConflict(mount, spec.template) ?? writerConflict(mount, spec) ?? settingsConflict(mount.csi);
    if (conflict !== undefined) return `the CSI volume ${mount.volume} ${conflict}`;
  }
  return undefined;
}

function driverConflict({ template, place, job }: Spec): string | undefined {
  const { csi, containers } = template;
  if (csi === undefined) return undefined;
  if (place?.everywhere !== true || job !== undefined || template.restart !== "always")
    return "must be a service with place: {everywhere: true} and restart: always";
  if (csiMountsOf(template).length > 0) return "cannot mount a CSI volume itself";
  if (csi.controller !== undefined && !containers.some(({ name }) => name === csi.controller))
    return `needs the container ${csi.controller}, which csi.controller names`;
  if (!containers.some(({ name, privileged }) => privileged === true && name !== csi.controller))
    return "needs privileged: true for the container that mounts the volumes";
  return settingsConflict(csi);
}

function mountConflict(mount: CsiMount, template: ReplicaTemplate): string | undefined {
  const { csi, ...rest } = mount;
  if (rest.cache === true || rest.shared === true || !isLocalVolume(rest))
    return "cannot have cache, shared, remote or from";
  if (csi.id === "" || (csi.id?.length ?? 0) > idLengthMax)
    return `needs an id of 1 to ${idLengthMax} characters`;
  if (csi.id !== undefined && (csi.sizeBytes ?? rest.perReplica) !== undefined)
    return "has the id of one existing volume: remove size and perReplica";
  if (csi.access === "many" && rest.perReplica === true)
    return "has access: many and perReplica: set only one";
  const isDivided = allVolumeMountsOf(template).some(
    (other) => other.volume === mount.volume && sourceOf(other) !== sourceOf(mount),
  );
  return isDivided ? "needs the same csi and perReplica in each of its mounts" : undefined;
}

function sourceOf({ csi, perReplica }: VolumeMount): string {
  const maps = [{ ...csi, parameters: undefined, perReplica }, csi?.parameters ?? {}];
  return JSON.stringify(maps.map((map) => Object.entries(map).map(String).toSorted()));
}

function writerConflict({ csi, perReplica }: CsiMount, spec: Spec): string | undefined {
  if (csi.access === "many") return undefined;
  const obstacle = Object.entries({
    "guarantee: available": spec.guarantee === "available",
    "start-first": spec.update?.order === "start-first",
    "scale.min: 0": spec.sleep !== undefined,
    warm: spec.template.warm === true,
    "this runtime": !supports(runtimeKindOf(spec.template), "exclusive"),
  }).find(([, isUsed]) => isUsed)?.[0];
  if (obstacle !== undefined)
    return `has one writer, which implies guarantee: exclusive and rules out ${obstacle}`;
  if (spec.place?.everywhere === true) return "needs access: many in a deployment that runs everywhere";
  return perReplica !== true && Math.max(spec.replicas, spec.scale?.max ?? 0) > 1
    ? "has one writer, but there are several replicas: set perReplica: true, or access: many"
    : undefined;
}

function settingsConflict({ parameters = {}, fsType }: CsiDefaults): string | undefined {
  if (fsType !== undefined && !/^[a-z0-9][\w.-]{0,31}$/.test(fsType)) return "needs an fsType such as ext4";
  return Object.entries(parameters).flat().join("").length > parametersLengthMax
    ? `cannot have more than ${parametersLengthMax} characters of parameters`
    : undefined;
}
