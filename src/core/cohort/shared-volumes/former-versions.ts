/**
 * Converts a deployment's earlier versions after one of its shared volumes has become replicated or plain. A rollback
 * would otherwise restore a mount that no node accepts.
 */
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import { convertedHash } from "../../../model/deployment/spec-version.ts";
import { heldVolumesOf } from "../../../model/storage/guest.ts";
import { sharedVolumeNamesOf, withHeldVolumes } from "../../../model/storage/held-mounts.ts";
import type { Draft } from "../log/draft.ts";
import { addPins } from "../versions/pins.ts";
import type { FormerVersion } from "../versions/versions.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";

type Version = Pick<FormerVersion, "template" | "templateHash">;

/** Takes a report of the desired version. Until that version has mounted, the conversion may still fail. */
export function convertFormerVersions(draft: Draft, report: InstanceReport): void {
  const { rollout } = draft;
  if (rollout === undefined || sharedVolumeNamesOf(draft.spec).length === 0 || !hasMounted(report)) return;
  const former = rollout.former.map((version) => converted(draft, version, draft.spec));
  if (former.every((version, at) => version === rollout.former[at])) return;
  draft.rollout = { ...rollout, former };
  // The cohort record includes the version to fall back on.
  draft.charterVersion += 1;
}

function hasMounted({ containers }: InstanceReport): boolean {
  return containers.some(
    ({ phase, exitCode, needsChange, imageDigest }) =>
      phase === "running" || exitCode !== undefined || (needsChange === true && imageDigest !== undefined),
  );
}

/** Returns the running version with the mounts of a held update, because the volume converts without that update. */
export function runningVersionFor(draft: Draft, held: DeploymentSpec): Version | undefined {
  const running = { template: draft.spec.template, templateHash: draft.templateHash };
  const phases = new Set(draft.promises.values().map(({ phase }) => phase));
  // A job or a completed deployment would run again.
  if (draft.job !== undefined || (phases.has("completed") && !phases.has("running"))) return undefined;
  // Until the update, this version may mix plain and replicated volumes, which are on one node.
  const version = converted(draft, running, held);
  return version === running ? undefined : version;
}

/** Returns the version with the shared volumes mounted as in `spec`. */
function converted<T extends Version>(draft: Draft, version: T, spec: DeploymentSpec): T {
  const { specVersion } = draft;
  const before = heldVolumesOf(version.template);
  const unknown = before.filter((volume) => !sharedVolumeNamesOf(spec).includes(volume));
  const replicated = new Set([...heldVolumesOf(spec.template), ...unknown]);
  const { template } = withHeldVolumes({ ...spec, template: version.template }, replicated);
  if (heldVolumesOf(template).join() === before.join()) return version;
  // A core cannot compute a digest.
  const templateHash = convertedHash(version.templateHash, specVersion);
  addPins(draft, templateHash, draft.pins.get(version.templateHash));
  return { ...version, template, templateHash };
}
