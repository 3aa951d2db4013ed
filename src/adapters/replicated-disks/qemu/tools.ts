/** Short-lived system programs. They make all calls that can wait for a link, so the agent never blocks. */
import { existsSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { programOutput } from "../../../linux/run-program.ts";
import { toolCommand } from "../../../linux/tool-command.ts";

export const releaseWaitMs = 3_000;
const releasePollMs = 50;

export { toolCommand };

export function runTool(...argv: readonly string[]): Promise<string> {
  return programOutput(toolCommand(...argv));
}

/** Does not touch `path`, which must have no symbolic links. */
export async function isMountPoint(path: string): Promise<boolean> {
  const escaped = path.replaceAll(
    /[ \t\n\\]/g,
    (one) => `\\${one.charCodeAt(0).toString(8).padStart(3, "0")}`,
  );
  const lines = (await readFile("/proc/self/mountinfo", "utf8")).split("\n");
  return lines.some((line) => line.split(" ")[4] === escaped);
}

/** Unmounts `path` and the mounts below it. A file system that is in use elsewhere stays alive there. */
export async function detachMount(path: string): Promise<void> {
  if (!(await isMountPoint(path))) return;
  try {
    await runTool("umount", "--lazy", "--no-canonicalize", path);
  } catch (error) {
    // A killed agent's umount still completes a system call that it has begun.
    if (await isMountPoint(path)) throw error;
  }
}

/** Unmounts and deletes a mount point, which also unmounts it in every namespace that has inherited it. */
export async function removeMountPoint(path: string): Promise<void> {
  await detachMount(path);
  // If this is the last unmount, it waits as a write does.
  if (existsSync(path)) await runTool("rmdir", path);
}

/** Returns whether a loop device is freed within a few seconds. Other programs open devices briefly. */
export async function waitForRelease(isReleased: () => boolean | Promise<boolean>): Promise<boolean> {
  for (let waitedMs = 0; !(await isReleased()); waitedMs += releasePollMs) {
    if (waitedMs >= releaseWaitMs) return false;
    await Bun.sleep(releasePollMs);
  }
  return true;
}
