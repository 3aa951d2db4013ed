/** Describes a change of a deployment's version for the audit log. */
import { secretsIn } from "../../../model/container/secret-file.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { imagesOf } from "../../../model/deployment/template.ts";
import { pinFor, type Pin } from "../../../model/images/pin.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { undoTargetOf } from "../admission/admission.ts";
import { pinHistoryOf, type CurrentDeployment } from "./image-tags.ts";

interface Version {
  readonly images: readonly string[];
  readonly pins: readonly Pin[] | undefined;
}

/** Describes an apply or a restart. */
export function formatUpdate(
  held: CurrentDeployment | undefined,
  spec: DeploymentSpec,
  pins?: readonly Pin[],
): string {
  const after = { images: imagesOf(spec.template), pins };
  if (held === undefined) return `new, ${formatImageChange(after, after)}`;
  const parts = [formatImageChange(versionOf(held), after)];
  if (held.spec.replicas !== spec.replicas) parts.push(`replicas ${held.spec.replicas} -> ${spec.replicas}`);
  if (ownSecretsOf(held.spec) !== ownSecretsOf(spec)) parts.push("secrets changed");
  return parts.join(", ");
}

export function formatRollback(view: DeploymentView, to: number | undefined): string {
  const former = undoTargetOf(view, to);
  const images = former?.allImages ?? former?.images.split(" ", 1);
  return images ? formatImageChange(versionOf(view), { images, pins: former?.pins }) : "";
}

function versionOf(held: CurrentDeployment): Version {
  return { images: imagesOf(held.spec.template), pins: pinHistoryOf(held).pins };
}

/** Leaves out the namespace's secrets, which the leader embeds, and whose changes have their own records. */
function ownSecretsOf({ template }: DeploymentSpec): string {
  return secretsIn({ ...template, configs: [] }).join();
}

/** Lists only the images that differ, if any do. A tag that has moved gets its digests. */
function formatImageChange(before: Version, after: Version): string {
  const onlyIn = (own: Version, other: Version): readonly string[] =>
    own.images.flatMap((image) => {
      const [digest, otherDigest] = [own, other].map(({ pins }) => pinFor(pins, image)?.digest.slice(0, 19));
      if (!other.images.includes(image)) return image;
      return digest && otherDigest && digest !== otherDigest ? `${image}@${digest}` : [];
    });
  const sides = [onlyIn(before, after), onlyIn(after, before)];
  const shown = sides.flat().length > 0 ? sides : [after.images];
  return `image ${shown.map((images) => images.join(" ") || "none").join(" -> ")}`;
}
