/** Replicas of the node's own image follow the agent's release. */
import { isWithin } from "../../model/container/tree-path.ts";
import type { Image } from "../../model/images/image.ts";
import { ownImage } from "../../model/images/own-image.ts";
import { RuntimeError, type ContainerSpec } from "../../ports/container-runtime.ts";
import type { ImageStore } from "../../ports/image-store.ts";
import type { Book } from "./book.ts";

/** Restarts in place what an earlier agent's image runs. A container that is meant to end is left to end. */
export async function renewOwnImages(
  book: Pick<Book, "entries" | "restart">,
  images: ImageStore,
): Promise<void> {
  const running = book.entries().flatMap(({ terms: { id, template }, containers }) =>
    template.containers.flatMap(({ name, image }, at) => {
      const digest = containers[template.initContainers.length + at]?.imageDigest;
      const follows = image === ownImage && template.restart === "always" && digest !== undefined;
      return follows ? [{ id, name, digest }] : [];
    }),
  );
  if (running.length === 0) return;
  // Where the new image cannot be made, the old one is better than none.
  const image = await images.find(ownImage).catch(() => undefined);
  for (const { id, name, digest } of running)
    if (image !== undefined && digest !== image.digest)
      book.restart(id, name, "the machine has another build");
}

/** Throws RuntimeError for a mount or file inside one of them: its place would be made in the agent's own files. */
export function withMachineFiles(spec: ContainerSpec, { machineFiles = [] }: Image): ContainerSpec {
  const paths = [
    ...(spec.mounts ?? []).map(({ target }) => target),
    ...(spec.files ?? []).map(({ path }) => path),
  ];
  const inside = paths.find((path) => machineFiles.some(({ target }) => isWithin(path, target)));
  if (inside !== undefined) {
    const detail = `${inside} cannot be mounted: the image has the agent's own files there`;
    throw new RuntimeError(`create ${spec.id}: ${detail}`, { code: "bad-spec", id: spec.id, detail });
  }
  const mounts = machineFiles.map((file) => ({ kind: "bind", ...file, readOnly: true }) as const);
  return mounts.length === 0 ? spec : { ...spec, mounts: [...mounts, ...(spec.mounts ?? [])] };
}
