/**
 * The parts of a template that are needed to diagnose a deployment's problems. None of these parts can
 * contain a password.
 */
import type { ReplicaTemplate } from "../deployment/spec.ts";
import { canOverlap, dataVolumesOf, needsImages, isHolderTemplate } from "../deployment/template.ts";
import { omitUndefined } from "../omit-undefined.ts";
import { heldVolumesOf } from "../storage/guest.ts";

export interface Outline {
  /** Init containers come first. Empty if the runtime uses no images. */
  readonly images: readonly {
    readonly container: string;
    readonly image: string;
    readonly isAlwaysPulled: boolean;
  }[];
  readonly dataVolumes: readonly string[];
  /** The shared replicated volumes that the template mounts. Absent if there are none. */
  readonly heldVolumes?: readonly string[];
  readonly isHolder?: true;
  /** Whether a replica can briefly run at the same time as its replacement. */
  readonly canOverlap: boolean;
  readonly networkMode?: string;
  readonly isOneOff?: true;
  readonly missing?: string;
}

export function outlineOf(template: ReplicaTemplate): Outline {
  const { initContainers, containers, networkMode, missing } = template;
  const all = needsImages(template) ? [...initContainers, ...containers] : [];
  const heldVolumes = heldVolumesOf(template);
  return {
    images: all.map(({ name, image, pull }) => ({
      container: name,
      image,
      isAlwaysPulled: pull === "always",
    })),
    dataVolumes: dataVolumesOf(template),
    ...(heldVolumes.length === 0 ? {} : { heldVolumes }),
    ...(isHolderTemplate(template) ? { isHolder: true } : {}),
    canOverlap: canOverlap(template),
    ...omitUndefined({ networkMode, missing }),
    ...(template.oneOff === undefined ? {} : { isOneOff: true }),
  };
}
