/** Swaps volumes on real file systems. An image has the same directories for this as the plain volumes (layout.ts). */
import { basename, dirname } from "node:path";
import * as v from "valibot";
import { programOutput } from "../../../linux/run-program.ts";
import { toolCommand } from "../../../linux/tool-command.ts";
import type { SnapshotRecord } from "../../../model/storage/snapshot.ts";
import type { StagedRestore, SwapSite, VolumeSwaps } from "../../../ports/volume-swaps.ts";
import { namesIn } from "../local-volumes.ts";
import { snapshotIds, snapshotPaths, snapshotsDirectory } from "../snapshots/layout.ts";
import { wrapErrors } from "../volume-name.ts";
import { stagedSchema } from "./swap-messages.ts";

export class LocalSwaps implements VolumeSwaps {
  readonly #root: string;
  readonly #command: readonly string[];

  /** `root` has the plain volumes, and `command` runs `swapMain`. */
  constructor(options: { readonly root: string; readonly command: readonly string[] }) {
    this.#root = options.root;
    this.#command = options.command;
  }

  measure(site: SwapSite, id: string): ReturnType<VolumeSwaps["measure"]> {
    return wrapErrors("the data cannot be measured", "", async () => {
      const { data } = snapshotPaths(site.image ?? this.#root, id);
      const count = async (unit: string) => Number.parseInt(await run(site, "du", "-sx", unit, data), 10);
      return { bytes: await count("--block-size=1"), files: await count("--inodes") };
    });
  }

  stage(site: SwapSite, id: string): Promise<void> {
    return wrapErrors("the new data cannot be written", "", async () => {
      const { top, data } = snapshotPaths(site.image ?? this.#root, id);
      if (site.image !== undefined) {
        // With --parents, mkdir would recreate the mount point of an image that has just been unmounted.
        await run(site, "mkdir", ...((await hasEntry(site, dirname(top))) ? [] : [dirname(top)]), top);
        await copyTree(site, snapshotPaths(this.#root, id).data, data);
      }
      await run(site, "sync", "-f", top);
    });
  }

  async swap(site: SwapSite, replaced: SnapshotRecord, targets: ReadonlyMap<string, string>): Promise<void> {
    await wrapErrors("the volumes cannot be swapped", "", () =>
      this.#runChild(site, { commit: { replaced, targets: [...targets] } }),
    );
  }

  recover(site: SwapSite): Promise<readonly StagedRestore[]> {
    return wrapErrors("an interrupted restore cannot be completed", "", async () => {
      if (!(await this.#mayHaveRestores(site))) return [];
      const found = v.parse(stagedSchema, JSON.parse(await this.#runChild(site, {})));
      return found.filter(({ replaced }) => (site.image ?? replaced) !== undefined);
    });
  }

  copyOut(site: SwapSite, id: string, draft: string): Promise<void> {
    return wrapErrors("the replaced data cannot be copied", "", () =>
      copyTree(site, snapshotPaths(site.image ?? this.#root, id).data, snapshotPaths(this.#root, draft).data),
    );
  }

  clear(site: SwapSite, id: string): Promise<void> {
    return wrapErrors("the files of a restore cannot be removed", "", async () => {
      const { top, marker } = snapshotPaths(site.image ?? this.#root, id);
      if (!(await hasEntry(site, dirname(top))) || !(await hasEntry(site, top))) return;
      // A marker beside half-deleted data would yield an incomplete snapshot.
      await run(site, "rm", "-f", marker);
      await run(site, "sync", "--data", top);
      if (site.image === undefined) return;
      await run(site, "rm", "-rf", "--one-file-system", top);
      await run(site, "sync", "--data", dirname(top));
    });
  }

  /** Saves the child process at most starts and mounts. */
  async #mayHaveRestores(site: SwapSite): Promise<boolean> {
    if (site.image !== undefined) {
      const directory = snapshotsDirectory(site.image);
      return (await hasEntry(site, directory)) && (await run(site, "ls", "-A", directory)) !== "";
    }
    for (const id of await snapshotIds(this.#root)) {
      const { top, marker } = snapshotPaths(this.#root, id);
      // The process of a killed agent may be renaming its temporary file to the marker.
      if ((await namesIn(top)).some((name) => name.startsWith(basename(marker)))) return true;
    }
    return false;
  }

  #runChild({ image, signal }: SwapSite, request: object): Promise<string> {
    signal.throwIfAborted();
    const input = JSON.stringify({ ...request, root: image ?? this.#root, agentPid: process.pid });
    return programOutput(this.#command, { input, signal });
  }
}

/** A program in an image must die with the agent, or it would keep the image mounted. */
function run({ image, signal }: SwapSite, ...argv: readonly string[]): Promise<string> {
  signal.throwIfAborted();
  return programOutput(image === undefined ? argv : toolCommand(...argv), { signal });
}

/** Rejects after an I/O error, which `test -e` would report as absence. */
async function hasEntry(site: SwapSite, path: string): Promise<boolean> {
  return (await run(site, "ls", "-A", dirname(path))).split("\n").includes(basename(path));
}

async function copyTree(site: SwapSite, source: string, target: string): Promise<void> {
  // With --archive alone, cp ignores a failure to copy extended attributes.
  await run(site, "cp", "--archive", "--preserve=xattr", "--no-target-directory", "--", source, target);
}
