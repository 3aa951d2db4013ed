import { existsSync } from "node:fs";
import { chmod, mkdir, readdir, rename, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { KeyedMutex } from "../../model/keyed-mutex.ts";
import { programOutput } from "../../linux/run-program.ts";
import type { ScratchRequest, ScratchStore } from "../../ports/scratch-store.ts";
import { checkedName } from "./scratch-name.ts";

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
