/** The directories that the agent shares with CSI drivers: `csi/DRIVER/sockets` and `csi/DRIVER/mounts`. */
import { realpathSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { isOnSharedMount, mountPoints } from "../../linux/mount-points.ts";
import { programOutput } from "../../linux/run-program.ts";
import { assert } from "../../model/assert.ts";
import { isWithin } from "../../model/container/tree-path.ts";
import type { CsiHost } from "../../ports/csi.ts";

export function localCsiHost(dataDirectory: string): CsiHost {
  // The kernel lists mount points without symbolic links.
  const root = join(realpathSync(dataDirectory), "csi");
  const pathIn = (...names: readonly string[]): string => {
    assert(
      names.every((name) => /^[a-z0-9][a-z0-9-]*$/.test(name)),
      "a CSI path consists of plain names",
    );
    return join(root, ...names);
  };
  return {
    async prepare(driver) {
      const paths = { sockets: pathIn(driver, "sockets"), mounts: pathIn(driver, "mounts") };
      for (const path of Object.values(paths)) await mkdir(path, { recursive: true, mode: 0o700 });
      if (!isOnSharedMount(paths.mounts))
        await programOutput(["mount", "--rbind", "--make-shared", paths.mounts, paths.mounts]);
      return paths;
    },
    async driver(spec) {
      const { GrpcCsiDriver } = await import("./grpc-driver.ts");
      return new GrpcCsiDriver(spec, pathIn(spec.name, "sockets"));
    },
    pathOf: (driver, name) => pathIn(driver, "mounts", name),
    isMounted: async (top) => mountPoints().some(({ path }) => isWithin(path, top)),
  };
}
