/** A Compose service with `build` and without `image` can be applied without a new build if it has an earlier one. */
import type { MusterClient } from "../../client/muster-client.ts";
import { loadedImagesOf, loadsOfTag } from "../../client/queries/loaded-images.ts";
import { manifestProblem } from "../../manifest/manifest.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { imagesOf } from "../../model/deployment/template.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { Declared } from "../declared.ts";

/** Throws ProblemError if one of the specs has no image yet. */
export async function refuseUnbuilt(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  { composed }: Declared,
): Promise<void> {
  const unbuilt = specs.filter((spec) => composed?.unbuilt.has(deploymentName(spec)));
  if (unbuilt.length === 0) return;
  const loaded = await loadedImagesOf(client);
  const faults = unbuilt
    .filter(({ namespace, template }) =>
      imagesOf(template).some((image) => loadsOfTag(loaded, image, namespace).length === 0),
    )
    .flatMap((spec) => composed?.unbuilt.get(deploymentName(spec)) ?? []);
  if (faults.length > 0)
    throw new ProblemError(manifestProblem(faults, "build the image, or give the service an image"));
}
