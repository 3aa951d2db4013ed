/**
 * The volumes that a node mounts at the `VOLUME` paths of an image for which the template has no mount. A later
 * template with these mounts finds the same volumes (model/storage/replica-data.ts).
 */
import type { PromiseTableRecord } from "../../../core/supervisor/promises/records.ts";
import type { PromiseEntryView } from "../../../core/supervisor/protocol.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { kubernetesKindLabel } from "../../../model/container/labels.ts";
import type { ContainerTemplate } from "../../../model/deployment/spec.ts";
import { mainContainer, type VolumeMount } from "../../../model/deployment/template.ts";
import { volumePathsOf, type Image } from "../../../model/images/image.ts";
import { pinnedReference } from "../../../model/images/pin.ts";
import { runtimeKindOf, supports } from "../../../model/runtimes/runtime-table.ts";
import { imageVolumeMountsOf } from "../../../model/storage/replica-data.ts";
import type { ImageStore } from "../../../ports/image-store.ts";

/** PATH_MAX of Linux. */
const pathBytesMax = 4_096;

/** Returns whether a later container is expected to read the container's files. Kubernetes ignores `VOLUME`. */
function keepsImageVolumes({ template, run }: PromiseTerms, { name }: ContainerTemplate): boolean {
  return (
    (run ?? template.oneOff ?? template.labels[kubernetesKindLabel]) === undefined &&
    template.containers.some((one) => one.name === name) &&
    supports(runtimeKindOf(template), "mounts")
  );
}

/** Returns the paths at which the node mounts a volume that the template lacks. */
export function unnamedDataOf(
  terms: PromiseTerms,
  container: ContainerTemplate,
  { config }: Image,
): readonly string[] {
  if (!keepsImageVolumes(terms, container)) return [];
  const paths = volumePathsOf(config).filter((path) => path.length <= pathBytesMax && !path.includes("\0"));
  return imageVolumeMountsOf(terms.template, container, paths).map(({ target }) => target);
}

/** Returns the mounts that the node has added to a promise's containers. */
export function addedMountsOf({
  terms: { template },
  containers,
}: Pick<PromiseEntryView, "terms" | "containers">): readonly VolumeMount[] {
  return template.containers.flatMap((container, at) =>
    imageVolumeMountsOf(
      template,
      container,
      containers[template.initContainers.length + at]?.unnamedData ?? [],
    ),
  );
}

/**
 * Returns the terms that a `VolumeMounter` gets for the added mounts. They have no `copies`, because an added volume is
 * plain even if the template's own volumes are replicated.
 */
export function termsWithAddedMounts(terms: PromiseTerms, added: readonly VolumeMount[]): PromiseTerms {
  const { copies: _copies, ...template } = terms.template;
  const main = mainContainer(terms.template);
  const containers = template.containers.with(0, { ...main, mounts: [...main.mounts, ...added] });
  return { ...terms, template: { ...template, containers } };
}

/** Adds `unnamedData` to the containers that an agent of protocol version 6 has started. */
export async function withUnnamedData(
  images: Pick<ImageStore, "find">,
  record: PromiseTableRecord,
): Promise<PromiseTableRecord> {
  if (record.kind !== "promise") return record;
  const { terms } = record;
  const entries = record.containers.map(async (entry, at) => {
    const container = terms.template.containers[at - terms.template.initContainers.length];
    const { imageDigest: digest } = entry;
    if (container === undefined || digest === undefined || entry.unnamedData !== undefined) return entry;
    if (!keepsImageVolumes(terms, container)) return entry;
    // Errors are ignored, because running containers must be adopted even if the image store is unreadable.
    const image = await images
      .find(pinnedReference({ image: container.image, digest }))
      .catch(() => undefined);
    const unnamedData = image === undefined ? [] : unnamedDataOf(terms, container, image);
    return unnamedData.length === 0 ? entry : { ...entry, unnamedData };
  });
  return { ...record, containers: await Promise.all(entries) };
}
