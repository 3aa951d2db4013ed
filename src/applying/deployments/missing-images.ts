/** Refuses a new version whose image is neither in its registry nor in the fleet. */
import type { MusterClient } from "../../client/muster-client.ts";
import { loadedImagesOf, loadsOfTag } from "../../client/queries/loaded-images.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { needsImages } from "../../model/deployment/template.ts";
import { isBehind } from "../../model/fleet/protocol.ts";
import { canonicalReference } from "../../model/images/image-name.ts";
import { withLoadHint } from "../../model/images/missing-image.ts";
import { ownImage } from "../../model/images/own-image.ts";
import { referenceWith } from "../../model/images/pin.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { loginsOf } from "../../model/storage/config-set.ts";
import type { DeploymentView } from "../../model/views.ts";
import { isKnownVersion, withDeployedVolumes, type ImageVolumeOptions } from "./image-volumes.ts";

type Options = Pick<ImageVolumeOptions, "unbuilt" | "tagsOf"> & Required<Pick<ImageVolumeOptions, "read">>;

/** Returns an error for each missing image. An image counts as missing only if the agent is certain. */
export async function missingImageErrors(
  client: MusterClient,
  spec: DeploymentSpec,
  view: DeploymentView | undefined,
  { read, unbuilt = [], tagsOf }: Options,
): Promise<readonly ProblemError[]> {
  const { namespace, template, job } = spec;
  // The read uses no login of the deployment, and a registry may hide a private image behind a 404.
  const mayNeedLogin = loginsOf(template).length > 0 || template.missing !== undefined;
  if (!needsImages(template) || job?.waitForImage === true || mayNeedLogin) return [];
  const { pins = [], moved = [] } = tagsOf?.(spec) ?? {};
  if (view !== undefined && moved.length === 0)
    if (await isKnownVersion(client, withDeployedVolumes(spec, view.spec), view)) return [];
  const images = [...template.initContainers, ...template.containers]
    .filter(({ image, pull }) => image !== ownImage && pull !== "never")
    .map(({ image }) => image)
    .filter((image) => !unbuilt.includes(canonicalReference(image)));
  const errors = await Promise.all(
    [...new Set(images)].map(async (image) => {
      const reference = referenceWith([...pins, ...(view?.pins ?? [])], image);
      if (
        (await read(reference, namespace)) !== "not-found" ||
        (await mayBeInFleet(client, image, namespace))
      )
        return [];
      return new ProblemError({
        code: "invalid-spec",
        message: `${deploymentName(spec)}: there is no image ${reference} in its registry, and none is loaded for this namespace`,
        ...(reference === image
          ? withLoadHint("check the name and the tag, or push the image", image, namespace)
          : { next: "push that image again, or set pull: always to use the tag's current image" }),
      });
    }),
  );
  return errors.flat();
}

/** A loaded image's machines may be away, and an agent without protocol 7 does not ask the other machines. */
async function mayBeInFleet(client: MusterClient, image: string, namespace: string): Promise<boolean> {
  const [loaded, nodes] = await Promise.all([loadedImagesOf(client), client.nodes()]);
  return (
    loadsOfTag(loaded, image, namespace).length > 0 ||
    nodes.some(({ status, protocol = 0 }) => status === "alive" && isBehind(protocol, 7))
  );
}
