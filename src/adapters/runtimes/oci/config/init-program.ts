/**
 * Finds the init program for containers with `init: true`. The candidates are the init programs of other
 * container engines, which are statically linked and so run in any image.
 */
import type { ContainerSpec } from "../../../../ports/container-runtime.ts";
import { badSpec } from "../../monitored/runtime-failure.ts";

/** The init programs of Podman, Debian's tini package, and Docker. */
const names = ["catatonit", "tini-static", "docker-init"];

/**
 * Returns the path at which the init program is mounted in the container. A path in /dev leaves no mount
 * point among the image's files, but cannot be used if the user mounts over /dev.
 */
export function initPathOf({ mounts = [] }: Pick<ContainerSpec, "mounts">): string {
  return mounts.some(({ target }) => target === "/dev") ? "/.init" : "/dev/init";
}

/** Returns the host path of an init program. Throws RuntimeError if none is installed. */
export function findInit(id: string): string {
  const found = names.map((name) => Bun.which(name)).find((path) => path !== null);
  if (found === undefined || found === null)
    throw badSpec(id, "init: true needs an init program on this node: install catatonit or tini");
  return found;
}
