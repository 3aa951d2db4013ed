/** The mounts of a container that runs the agent's built-in image (`ownImage`). */
import { isWithin } from "../../../model/container/tree-path.ts";
import type { Image } from "../../../model/images/image.ts";
import { RuntimeError, type ContainerSpec } from "../../../ports/container-runtime.ts";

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
