/**
 * Avoids a conflict between two lineages that have only adopted new versions of secrets or configs, since the
 * store decides which version is current. Their hashes can still differ, because each update puts its number
 * into the hash and they may have updated in different steps.
 */
import { commonVersion } from "../../../model/cohort/ancestry.ts";
import { newerCopiesFor } from "../../../model/storage/config.ts";
import { pinFor } from "../../../model/images/pin.ts";
import { changesBeside } from "../../../model/deployment/spec-changes.ts";
import { hashAlone, isSameVersion, numberInHash } from "../../../model/deployment/spec-version.ts";
import type { UserChange } from "../log/commands.ts";
import type { CohortState } from "../state.ts";

type Met = Extract<UserChange, { readonly kind: "met" }>;

/**
 * Returns the entry with this lineage's own declaration in place of one that differs only by its copies. Every release applies that
 * entry without a conflict, and the leader then reads the newest versions from the store.
 */
export function withoutRotation(met: Met, state: CohortState): Met {
  const { from, declared } = met;
  const { spec, templateHash, specVersion, group, relations } = state;
  if (declared === undefined || declared.isDeleted || spec.template.configs === undefined) return met;
  const common = commonVersion({ group, specVersion, line: relations?.line ?? [] }, from);
  // A change made only on the other side is adopted.
  if (specVersion <= common) return met;
  const { pins = [], ...other } = declared;
  const ownPins = state.pins.get(templateHash) ?? [];
  const isSame =
    isSameVersion(
      { ...spec, templateHash: hashAlone(templateHash) },
      { ...other.spec, templateHash: hashAlone(other.templateHash) },
    ) &&
    changesBeside(spec, other.spec).length === 0 &&
    pins.every(({ image, digest }) => (pinFor(ownPins, image)?.digest ?? digest) === digest);
  // Otherwise the other hash comes from a restart, which this side would silently miss.
  const isReplacedHere =
    numberInHash(templateHash) > common ||
    newerCopiesFor(spec.template, other.spec.template.configs ?? []).length > 0;
  return isSame && isReplacedHere && other.templateHash !== templateHash
    ? { ...met, declared: { ...other, spec, templateHash } }
    : met;
}
