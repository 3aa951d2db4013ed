/**
 * Gives each `VOLUME` of a service's images a volume of its replica. Where an image cannot be read, or a template
 * is left as deployed, the node keeps the files in the same volume, so a later version finds them.
 */
import type { MusterClient } from "../../client/muster-client.ts";
import { loadedImagesOf, loadsOfTag } from "../../client/queries/loaded-images.ts";
import { orderConflict } from "../../manifest/schemas/update-schema.ts";
import { canonicalTemplate } from "../../manifest/tables/spec-fields.ts";
import { parseTarget } from "../../manifest/values/container.ts";
import { isWithin } from "../../model/container/tree-path.ts";
import { baseHash } from "../../model/deployment/spec-version.ts";
import { deploymentName, type ContainerTemplate, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { allVolumeMountsOf, volumeMountsOf, type VolumeMount } from "../../model/deployment/template.ts";
import { canonicalReference } from "../../model/images/image-name.ts";
import { ownImage } from "../../model/images/own-image.ts";
import { referenceWith, type Pin } from "../../model/images/pin.ts";
import { ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import { runtimeKindOf, supports } from "../../model/runtimes/runtime-table.ts";
import { heldVolumesOf } from "../../model/storage/guest.ts";
import { imageVolumeMountsOf, ownVolumeMount } from "../../model/storage/replica-data.ts";
import type { DeploymentView } from "../../model/views.ts";
import { templateHashOf } from "../../wire/encoding/digest.ts";
import type { Resolved } from "../declared.ts";
import { comparable, type MovedTags } from "./moved-tags.ts";
import { copiesConflict } from "../../model/storage/copies-conflicts.ts";
import { behindProblem } from "../../model/fleet/protocol.ts";
import { withoutOrder } from "../../model/deployment/stop-first.ts";
import { imageReader, type ImageReader } from "./image-reader.ts";
import { machinesBehind } from "../../client/earlier-release.ts";

export interface ImageVolumeOptions {
  /** The Compose services, as `NAMESPACE/NAME`. */
  readonly services?: readonly string[];
  readonly resolved?: Resolved | undefined;
  /** For a spec without a file: returns the setting that mounts a tmpfs at the path. */
  readonly formatTmpfs?: (target: string) => string;
  /** For a plan: the canonical names of the images that the apply will build first. */
  readonly unbuilt?: readonly string[];
  readonly tagsOf?: (spec: DeploymentSpec) => MovedTags;
  readonly read?: ImageReader;
}

interface Conflict {
  readonly reason: string;
  /** How to keep the files. */
  readonly remedy: string;
}

const outsideCopies: Conflict = {
  reason: "its copies do not have those files",
  remedy: "apply once without copies, and then with copies again",
};

/** An image's `VOLUME` paths, or undefined if they are unknown. */
type Paths = readonly string[] | undefined;

/**
 * Returns a function that adds the volumes to a spec. The function reads each image once, and only for a new
 * version. It throws `invalid-spec` if the deployment cannot have such a volume.
 */
export function imageVolumeResolver(
  client: MusterClient,
  options: ImageVolumeOptions,
): (spec: DeploymentSpec, view: DeploymentView | undefined) => Promise<DeploymentSpec> {
  const { resolved, unbuilt = [], tagsOf, read = imageReader(client) } = options;
  const pathsOf = (
    { namespace, template }: DeploymentSpec,
    pins: readonly Pin[],
  ): Promise<readonly Paths[]> =>
    Promise.all(
      template.containers.map(async ({ image, pull }) => {
        if (image === ownImage) return [];
        if (unbuilt.includes(canonicalReference(image))) return undefined;
        const reference = referenceWith(pins, image);
        // A registry may have an unrelated image of this name.
        if (pull === "never" && reference === image && !(await isInFleet(client, image, namespace)))
          return undefined;
        const summary = await read(reference, namespace);
        return summary === "not-found" ? undefined : summary?.volumes?.filter((path) => parseTarget(path).ok);
      }),
    );
  return async (spec, view) => {
    if (!getsVolumes(spec) || resolved?.workloads.has(deploymentName(spec)) === true) return spec;
    const { pins = [], moved = [] } = tagsOf?.(spec) ?? {};
    const { spec: deployed, pins: current = [] } = view ?? {};
    const kept = deployed === undefined ? spec : withDeployedVolumes(spec, deployed);
    const isNew = view === undefined || moved.length > 0 || !(await isKnownVersion(client, kept, view));
    // A new version keeps the pins of its unchanged tags.
    const mounted = isNew
      ? withImageVolumes(spec, deployed, await pathsOf(spec, [...pins, ...current]))
      : kept;
    // Compose ignores `start-first`, so its files set that order also where it cannot apply.
    const isCompose = options.services?.includes(deploymentName(spec)) === true;
    const result =
      isCompose && orderConflict(mounted, mounted.template) !== undefined ? withoutOrder(mounted) : mounted;
    refuse(result, ownVolumesOf(result), conflictOf(result), options);
    const conflict = unbuilt.length === 0 ? copiesConflict(result) : undefined;
    if (conflict !== undefined)
      throw new ProblemError({
        code: "invalid-spec",
        message: `${deploymentName(spec)}: copies ${conflict}`,
      });
    if (deployed !== undefined && ownVolumesOf(result).length > ownVolumesOf(kept).length)
      await refuseDuringUpgrade(client, spec);
    if (isNew && deployed?.template.copies !== undefined && spec.template.copies !== undefined) {
      const outside = volumesOutsideCopies(result, deployed, await pathsOf(deployed, current));
      refuse(result, outside, outsideCopies, options);
    }
    return result;
  };
}

/** Until all machines have protocol 7, a new version may start without the files of a `VOLUME` that had no mount. */
async function refuseDuringUpgrade(client: MusterClient, spec: DeploymentSpec): Promise<void> {
  const behind = await machinesBehind(client);
  if (behind.length === 0) return;
  const problem = behindProblem(behind);
  const message = `${deploymentName(spec)} needs a volume for the files in its image's VOLUME, and ${problem.message}`;
  throw new ProblemError({ ...problem, message });
}

function getsVolumes({ job, holder, template }: DeploymentSpec): boolean {
  return (job ?? holder ?? template.oneOff) === undefined && supports(runtimeKindOf(template), "mounts");
}

async function isInFleet(client: MusterClient, image: string, namespace: string): Promise<boolean> {
  if (loadsOfTag(await loadedImagesOf(client), image, namespace).length > 0) return true;
  return (await client.image(image).catch(ignoreRefusal)) !== undefined;
}

/** Returns whether the template is the current one, one that waits for its dependencies, or one that has failed. */
export async function isKnownVersion(
  client: MusterClient,
  spec: DeploymentSpec,
  { spec: deployed, heldUpdate, rollout }: DeploymentView,
): Promise<boolean> {
  const others = [heldUpdate, rollout?.failure].map((one) => one && baseHash(one.templateHash));
  const { template } = await comparable(client, spec, deployed);
  return [templateHashOf(deployed.template), ...others].includes(templateHashOf(template));
}

/** `paths` has an entry for each container. A deployed volume stays for as long as it may have a `VOLUME`'s files. */
function withImageVolumes(
  spec: DeploymentSpec,
  deployed: DeploymentSpec | undefined,
  paths: readonly Paths[],
): DeploymentSpec {
  const kept = withMounts(spec, (container, at) => {
    const needed = paths[at] && imageVolumeMountsOf(spec.template, container, paths[at]);
    return (deployed === undefined ? [] : deployedVolumesOf(spec, container, deployed)).filter(
      ({ target }) =>
        needed?.some((one) => isWithin(one.target, target) || isWithin(target, one.target)) ?? true,
    );
  });
  return withMounts(kept, (container, at) => imageVolumeMountsOf(kept.template, container, paths[at] ?? []));
}

/** Returns the spec with the volumes that earlier applies have added, or `spec` itself if there are none. */
export function withDeployedVolumes(spec: DeploymentSpec, deployed: DeploymentSpec): DeploymentSpec {
  if (!getsVolumes(spec)) return spec;
  return withMounts(spec, (container) => deployedVolumesOf(spec, container, deployed));
}

/** Leaves out a volume whose path or name the declaration now uses for another mount. */
function deployedVolumesOf(
  { template }: DeploymentSpec,
  container: ContainerTemplate,
  { template: { containers } }: DeploymentSpec,
): readonly VolumeMount[] {
  const isRenamedMain =
    container === template.containers[0] &&
    template.containers.every(({ name }) => name !== containers[0]?.name);
  const before =
    containers.find(({ name }) => name === container.name) ?? (isRenamedMain ? containers[0] : undefined);
  const names = new Set(allVolumeMountsOf(template).map(({ volume }) => volume));
  return (before === undefined ? [] : volumeMountsOf(before)).filter(
    (mount) =>
      isOwnVolume(mount) &&
      !names.has(mount.volume) &&
      !container.mounts.some(({ target }) => isWithin(mount.target, target)),
  );
}

function isOwnVolume(mount: VolumeMount): boolean {
  const { target, volume } = mount;
  return volume.startsWith("own-") && Bun.deepEquals(mount, { ...ownVolumeMount(target), volume });
}

function withMounts(
  spec: DeploymentSpec,
  addedTo: (container: ContainerTemplate, at: number) => readonly VolumeMount[],
): DeploymentSpec {
  const added = spec.template.containers.map(addedTo);
  if (added.flat().length === 0) return spec;
  const containers = spec.template.containers.map((container, at) => ({
    ...container,
    mounts: [...container.mounts, ...(added[at] ?? [])],
  }));
  return { ...spec, template: canonicalTemplate({ ...spec.template, containers }) };
}

export function ownVolumesOf({ template }: DeploymentSpec): readonly VolumeMount[] {
  return allVolumeMountsOf(template).filter(isOwnVolume);
}

/** Returns the new volumes whose files the node has in plain volumes, which existing copies cannot take in. */
function volumesOutsideCopies(
  spec: DeploymentSpec,
  deployed: DeploymentSpec,
  paths: readonly Paths[],
): readonly VolumeMount[] {
  const { template } = deployed;
  const plain = template.containers.flatMap((one, at) => imageVolumeMountsOf(template, one, paths[at] ?? []));
  return ownVolumesOf(spec).filter(({ volume }) => plain.some((one) => one.volume === volume));
}

function refuse(
  spec: DeploymentSpec,
  mounts: readonly VolumeMount[],
  conflict: Conflict | undefined,
  { services = [], formatTmpfs }: ImageVolumeOptions,
): void {
  if (mounts.length === 0 || conflict === undefined) return;
  const targets = mounts.map(({ target }) => target);
  const name = deploymentName(spec);
  const line = formatTmpfs
    ? targets.map(formatTmpfs).join(" ")
    : disposableLine(spec, targets, services.includes(name));
  throw new ProblemError({
    code: "invalid-spec",
    message: `${name}: its image declares VOLUME ${targets.join(" ")}, and ${conflict.reason}`,
    next: `if the files are disposable, add ${line}; to keep them, ${conflict.remedy}`,
  });
}

/** Returns the line of a Compose file or a manifest that declares the files at these paths disposable. */
export function disposableLine(
  { template }: DeploymentSpec,
  targets: readonly string[],
  isCompose: boolean,
): string {
  const mountAt = (target: string): string =>
    template.warm === true
      ? `tmpfs:${target}`
      : `{volume: ${ownVolumeMount(target, "cache").volume}, target: ${target}, cache: true}`;
  return isCompose ? `tmpfs: [${targets.join(", ")}]` : `mounts: [${targets.map(mountAt).join(", ")}]`;
}

function conflictOf(spec: DeploymentSpec): Conflict | undefined {
  const [held] = heldVolumesOf(spec.template);
  if (held !== undefined)
    return {
      reason: `those files would stay behind when the replicated volume ${held} changes machines`,
      remedy: "mount a shared replicated volume there",
    };
  if (spec.template.warm === true)
    return { reason: "a warm start cannot include those files", remedy: "remove warm" };
  if (orderConflict(spec, spec.template) === undefined) return undefined;
  return {
    reason: "with start-first, the new replica would not get those files",
    remedy: "set the update's order to stop-first",
  };
}
