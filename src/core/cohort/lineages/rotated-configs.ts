/**
 * Avoids a false conflict when two lineages merge and differ only in the versions of their secrets or
 * configs. Such a difference is harmless, because the store of secrets and configs decides which version is
 * current. The template hashes can still differ, because each rotation of a secret or config puts the spec
 * version into the hash, and the lineages may have rotated at different spec versions.
 */
import { commonVersion } from "../../../model/cohort/ancestry.ts";
import { newerConfigsFor } from "../../../model/storage/config.ts";
import { pinFor } from "../../../model/images/pin.ts";
import { otherFieldChanges } from "../../../model/deployment/spec-changes.ts";
import { baseHash, isSameVersion, numberInHash } from "../../../model/deployment/spec-version.ts";
import type { UserChange } from "../log/commands.ts";
import type { CohortState } from "../state.ts";

type Met = Extract<UserChange, { readonly kind: "met" }>;

/**
 * Returns the merge entry. If the losing lineage's spec differs only in its config or secret versions, this
 * lineage's own spec is substituted. Every Muster release applies such an entry without a conflict, and the
 * leader then fetches the newest config versions.
 */
export function withoutRotation(met: Met, state: CohortState): Met {
  const { from, declared } = met;
  const { spec, templateHash, specVersion, group, relations } = state;
  if (declared === undefined || declared.isDeleted || spec.template.configs === undefined) return met;
  const common = commonVersion({ group, specVersion, line: relations?.line ?? [] }, from);
  // A change made only in the losing lineage is adopted.
  if (specVersion <= common) return met;
  const { pins = [], ...other } = declared;
  const ownPins = state.pins.get(templateHash) ?? [];
  const isSame =
    isSameVersion(
      { ...spec, templateHash: baseHash(templateHash) },
      { ...other.spec, templateHash: baseHash(other.templateHash) },
    ) &&
    otherFieldChanges(spec, other.spec).length === 0 &&
    pins.every(({ image, digest }) => (pinFor(ownPins, image)?.digest ?? digest) === digest);
  // Substitute only if this lineage has replaced its replicas since the split, or is about to replace them
  // for newer configs. Otherwise the losing lineage's hash comes from a user's restart, which would be lost
  // silently.
  const isReplacedHere =
    numberInHash(templateHash) > common ||
    newerConfigsFor(spec.template, other.spec.template.configs ?? []).length > 0;
  return isSame && isReplacedHere && other.templateHash !== templateHash
    ? { ...met, declared: { ...other, spec, templateHash } }
    : met;
}
