/** The stored form of a label: the identity and the keys, separated by spaces. */
import { dataIdentityPattern } from "../../../model/storage/data-identity.ts";
import type { VolumeLabel } from "../../../ports/volume-labels.ts";

export function formatLabel({ identity, keys }: VolumeLabel): string {
  return [identity, ...keys].join(" ");
}

export function parseLabel(text: string): VolumeLabel | undefined {
  const [identity = "", ...keys] = text.split(" ");
  return dataIdentityPattern.test(identity) ? { identity, keys } : undefined;
}
