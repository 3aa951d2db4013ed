/**
 * Resolves a volume mount to a volume of the replica's deployment, or to a shared volume of its namespace.
 */
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { volumeName, type VolumeMount } from "../../../model/deployment/template.ts";
import type { VolumeOwner } from "../../../ports/volume-store.ts";
import { deploymentIdOf, volumeIdOf } from "../../../wire/encoding/digest.ts";

export interface VolumePlace {
  readonly owner: VolumeOwner;
  readonly volume: string;
  /** A key that uniquely identifies the volume's directory. */
  readonly key: string;
}

export function placeOfVolume(terms: PromiseTerms, mount: VolumeMount): VolumePlace {
  const { namespace } = terms;
  const { deployment, name, replica } = dataHolderOf(terms);
  const volume = volumeName(mount, replica);
  const owner = mount.shared === true ? sharedOwner(namespace, volume) : { deployment, namespace, name };
  return { owner, volume, key: `${owner.deployment}/${volume}` };
}

/**
 * Returns the replica whose volumes the promise uses. A one-off run uses the volumes of the deployment that
 * it was started from.
 */
export function dataHolderOf(terms: PromiseTerms): Pick<PromiseTerms, "deployment" | "name" | "replica"> {
  const { from, replica = 0 } = terms.template.oneOff ?? {};
  return from === undefined
    ? terms
    : { deployment: deploymentIdOf(terms.namespace, from), name: from, replica };
}

export function sharedOwner(namespace: string, volume: string): VolumeOwner {
  return { deployment: volumeIdOf(`${namespace}/${volume}`), namespace };
}
