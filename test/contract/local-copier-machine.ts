/**
 * A machine's volumes in a temporary directory, with real copier child processes. These call chroot, which
 * requires root.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { openVolumes } from "../../src/adapters/volumes/local-copier.ts";
import { snapshotPaths, volumePath } from "../../src/adapters/volumes/snapshots/layout.ts";
import type { OwnedVolume } from "../../src/ports/volume-copier.ts";
import { helperCommand } from "../integration/muster-command.ts";
import type { SnapshotMachine } from "./snapshot-store-suite.ts";
import type { CopierMachine } from "./volume-copier-suite.ts";

/** A separate entry point starts ten times faster than the whole program. */
const child = join(import.meta.dir, "move-child-main.ts");

export interface LocalMachine extends CopierMachine, SnapshotMachine {
  pathOf(volume: OwnedVolume): string;
}

function filesIn(path: string): Record<string, string> {
  return Object.fromEntries(readdirSync(path).map((name) => [name, readFileSync(join(path, name), "utf8")]));
}

export function localMachine(top = mkdtempSync(join(tmpdir(), "muster-copier-"))): LocalMachine {
  const options = { root: join(top, "volumes"), command: helperCommand("internal-move", child) };
  const { volumes, copier } = openVolumes(options);
  const pathOf = ({ owner, volume }: OwnedVolume): string => join(options.root, owner.deployment, volume);
  return {
    volumes,
    copier,
    pathOf,
    restarted: () => openVolumes(options).copier,
    write: async ({ owner, volume }, files) => {
      const { path } = await volumes.directory(owner, volume, { replica: 0, promise: "g/1", atMs: 5 });
      for (const [name, text] of Object.entries(files))
        if (text === undefined) rmSync(join(path, name));
        else writeFileSync(join(path, name), text);
    },
    writeOutside: (files) => {
      const path = mkdtempSync(join(top, "outside-"));
      for (const [name, text] of Object.entries(files)) writeFileSync(join(path, name), text);
      return path;
    },
    read: async (volume) => filesIn(pathOf(volume)),
    openSnapshots: () => openVolumes(options).snapshots,
    readSnapshot: (id, volume) => filesIn(volumePath(options.root, id, volume)),
    mark: (id) => writeFileSync(snapshotPaths(options.root, id).marker, ""),
    dispose: async () => {
      await copier.removeLeftovers();
      rmSync(top, { recursive: true });
    },
  };
}
