/** The images of pruned deployments. An undo creates such a deployment again, and only its release names the image. */
import * as v from "valibot";
import type { DocumentsApi } from "../../api/documents.ts";
import { isReleaseHistory } from "../../model/deployment/release.ts";
import { isTag, pinnedReference } from "../../model/images/pin.ts";
import { ProblemError } from "../../model/problems/problem.ts";

const containers = v.array(v.object({ image: v.string() }));
const before = v.object({
  pruned: v.object({ initContainers: containers, containers }),
  pins: v.array(v.object({ image: v.string(), digest: v.string() })),
});
const deployments = v.array(v.object({ before: v.fallback(v.optional(before), undefined) }));
const history = v.pipe(v.string(), v.parseJson(), v.object({ releases: v.array(v.object({ deployments })) }));

/** Rejects if a history is unavailable. */
export async function imagesOfPrunedDeployments(
  documents: DocumentsApi,
  namespace?: string,
): Promise<readonly string[]> {
  const images: string[] = [];
  for (const key of (await documents.list(namespace)).filter(isReleaseHistory)) {
    const found = await documents.get(key);
    if (!found.ok && found.error.code !== "not-found") throw new ProblemError(found.error);
    const { releases } = v.parse(v.fallback(history, { releases: [] }), found.ok && found.value.content);
    for (const one of releases.flatMap((release) => release.deployments)) {
      const named = Object.values(one.before?.pruned ?? {}).flatMap((all) => all.map(({ image }) => image));
      images.push(
        ...(one.before?.pins ?? []).map(pinnedReference),
        ...named.filter((image) => !isTag(image)),
      );
    }
  }
  return images;
}
