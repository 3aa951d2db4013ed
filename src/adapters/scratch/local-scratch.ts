import { existsSync } from "node:fs";
import { chmod, mkdir, readdir, rename, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { KeyedMutex } from "../../model/keyed-mutex.ts";
import { programOutput } from "../../linux/run-program.ts";
import type { ScratchRequest, ScratchStore, AtomicDirectory } from "../../ports/scratch-store.ts";
import { checkedName } from "./scratch-name.ts";
import { writeAtomicDirectory } from "./atomic-directory.ts";

/** The tmpfs for an instance's atomic directories. No scratch directory has a dot in its name. */
const setsName = "config.sets";
/** No container is charged for this memory, so the tmpfs has its own limits. */
const setsOptions = "mode=0755,nosuid,nodev,size=64m,nr_inodes=64k";

/** Stores scratch directories below one root: `INSTANCE/NAME`. */
export class LocalScratch implements ScratchStore {
  readonly #root: string;
  readonly #lock = new KeyedMutex();

  constructor(root: string) {
    this.#root = root;
  }

  directory(instance: string, { name, memoryBytes }: ScratchRequest): Promise<string> {
    return this.#lock.run(instance, async () => {
      const path = join(this.#root, checkedName(instance), checkedName(name));
      if (!existsSync(path)) {
        // Rename last, so that a crash cannot leave the directory with the wrong mode.
        const partial = join(dirname(path), ".partial");
        await mkdir(partial, { recursive: true, mode: 0o700 });
        await chmod(partial, 0o777);
        await rename(partial, path);
      }
      if (memoryBytes !== undefined && !(await isMounted(path))) {
        const options = `mode=0777,nosuid,nodev${memoryBytes > 0 ? `,size=${memoryBytes}` : ""}`;
        await programOutput(["mount", "-t", "tmpfs", "-o", options, "tmpfs", path]);
      }
      return path;
    });
  }

  publish(instance: string, directory: AtomicDirectory): ReturnType<ScratchStore["publish"]> {
    return this.#lock.run(instance, async () => {
      const parent = join(this.#root, checkedName(instance), setsName);
      await mkdir(parent, { recursive: true, mode: 0o700 });
      const mount = (options: string) =>
        programOutput(["mount", "-t", "tmpfs", "-o", options, "tmpfs", parent]);
      // `noswap` needs Linux 6.4.
      if (!(await isMounted(parent))) await mount(`${setsOptions},noswap`).catch(() => mount(setsOptions));
      const path = join(parent, checkedName(directory.name));
      return { path, current: writeAtomicDirectory(path, directory) };
    });
  }

  refresh(instance: string, directories: readonly AtomicDirectory[]): Promise<void> {
    return this.#lock.run(instance, async () => {
      for (const directory of directories) {
        const path = join(this.#root, checkedName(instance), setsName, checkedName(directory.name));
        if (existsSync(path)) writeAtomicDirectory(path, directory);
      }
    });
  }

  async list(): Promise<readonly string[]> {
    return existsSync(this.#root) ? readdir(this.#root) : [];
  }

  remove(instance: string): Promise<void> {
    return this.#lock.run(instance, async () => {
      const parent = join(this.#root, checkedName(instance));
      if (!existsSync(parent)) return;
      for (const name of await readdir(parent))
        if (await isMounted(join(parent, name)))
          await programOutput(["umount", "--lazy", join(parent, name)]);
      // rm(1) handles any depth, and is safe while an orphaned container still changes the tree.
      await programOutput(["rm", "-rf", "--one-file-system", "--", parent]);
    });
  }
}

async function isMounted(path: string): Promise<boolean> {
  return (await stat(path)).dev !== (await stat(dirname(path))).dev;
}
