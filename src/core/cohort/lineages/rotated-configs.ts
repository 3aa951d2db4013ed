/**
 * Avoids a false conflict when two lineages merge and differ only in the versions of their secrets or
 * configs. Such a difference is harmless, because the store of secrets and configs decides which version is
 * current. The template hashes can still differ, because each rotation of a secret or config puts the spec
 * version into the hash, and the lineages may have rotated at different spec versions.
 */
import { commonVersion } from "../../../model/cohort/ancestry.ts";
import { fixedConfigsDigest, newerConfigsFor, withEmbeddedConfigs } from "../../../model/storage/config.ts";
import { pinFor } from "../../../model/images/pin.ts";
import { otherFieldChanges } from "../../../model/deployment/spec-changes.ts";
import { baseHash, isSameVersion, numberInHash } from "../../../model/deployment/spec-version.ts";
import type { UserChange } from "../log/commands.ts";
import type { CohortState } from "../state.ts";

type Met = Extract<UserChange, { readonly kind: "met" }>;

/**
 * Returns the merge entry without the config contents that the losing lineage has under this lineage's template
 * hash. An update would never replace a replica with such contents, so it must not be adopted.
 */
export function withoutOtherContents(met: Met, { spec, templateHash }: CohortState): Met {
  const own = fixedConfigsDigest(spec.template);
  if (own === undefined) return met;
  const held = met.held.filter(
    (one) =>
      one.templateHash !== templateHash || one.completion !== undefined || (one.configsDigest ?? own) === own,
  );
  const { declared } = met;
  if (declared?.templateHash !== templateHash || fixedConfigsDigest(declared.spec.template) === own)
    return { ...met, held };
  const template = withEmbeddedConfigs(declared.spec.template, spec.template.configs ?? []);
  return { ...met, held, declared: { ...declared, spec: { ...declared.spec, template } } };
}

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
