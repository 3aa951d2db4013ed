/** Keeps replicas that run the agent's built-in image (`ownImage`) on the same release as the agent. */
import { causeText } from "../../../model/causes/cause.ts";
import { isWithin } from "../../../model/container/tree-path.ts";
import type { Image } from "../../../model/images/image.ts";
import { ownImage } from "../../../model/images/own-image.ts";
import { RuntimeError, type ContainerSpec } from "../../../ports/container-runtime.ts";
import type { ImageStore } from "../../../ports/image-store.ts";
import type { PromiseTableDriver } from "../promise-table-driver.ts";

/**
 * Restarts, in place, the containers that run an earlier agent's image. Containers whose restart policy is
 * not `always` are left to finish.
 */
export async function renewOwnImages(
  promiseTable: Pick<PromiseTableDriver, "entries" | "restart">,
  images: ImageStore,
): Promise<void> {
  const running = promiseTable.entries().flatMap(({ terms: { id, template }, containers }) =>
    template.containers.flatMap(({ name, image }, at) => {
      const digest = containers[template.initContainers.length + at]?.imageDigest;
      const follows = image === ownImage && template.restart === "always" && digest !== undefined;
      return follows ? [{ id, name, digest }] : [];
    }),
  );
  if (running.length === 0) return;
  // If the new image cannot be built, the containers keep running the old image.
  const image = await images.find(ownImage).catch(() => undefined);
  for (const { id, name, digest } of running)
    if (image !== undefined && digest !== image.digest)
      promiseTable.restart(id, name, causeText("other-build"));
}

/**
 * Mounts the files of the agent's installation that the built-in image needs. Throws RuntimeError if the
 * container has a mount or file of its own below such a mount, because the mount point would be created
 * inside the agent's installation.
 */
export function withMachineFiles(spec: ContainerSpec, { machineFiles = [] }: Image): ContainerSpec {
  const paths = [
    ...(spec.mounts ?? []).map(({ target }) => target),
    ...(spec.files ?? []).map(({ path }) => path),
  ];
  const inside = paths.find((path) => machineFiles.some(({ target }) => isWithin(path, target)));
  if (inside !== undefined) {
    const detail = `cannot mount ${inside}: the image reserves that path for the agent's own files`;
    throw new RuntimeError(`create ${spec.id}: ${detail}`, { code: "bad-spec", id: spec.id, detail });
  }
  const mounts = machineFiles.map((file) => ({ kind: "bind", ...file, readOnly: true }) as const);
  return mounts.length === 0 ? spec : { ...spec, mounts: [...mounts, ...(spec.mounts ?? [])] };
}
