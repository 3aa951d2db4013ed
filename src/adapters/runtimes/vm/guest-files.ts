/**
 * The layout of a prepared guest directory. Each `build-HASH` in it has a `kernel` and an `initrd` that never
 * change. The link `current` names the build in use, and the links `kernel` and `initrd` point through it.
 */
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { readFile, realpath, rename, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { guestDirectories, guestInit } from "./guest-init.ts";
import { type CpioEntry, cpioArchive } from "./prepare/cpio.ts";

export interface GuestFiles {
  readonly kernel: string;
  readonly initrd: string;
}

/** The part of the initrd that comes from this release. */
export const initArchive: Buffer = cpioArchive([
  ...guestDirectories.map((path): CpioEntry => ({ kind: "directory", path })),
  { kind: "file", path: "init", content: guestInit },
]);

/** The name of a build's initrd with this release's `init`. */
export const initrdName: string = `initrd-${Bun.SHA256.hash(initArchive, "hex").slice(0, 16)}`;

/**
 * Returns the files to boot. They belong together even while the directory is being prepared again, and their
 * paths change whenever their content does. A build from another release first gets this release's `init`.
 */
export async function guestFiles(directory: string): Promise<GuestFiles> {
  const kernel = await realpath(join(directory, "kernel"));
  const initrd = join(dirname(kernel), initrdName);
  if (!existsSync(initrd)) {
    // The kernel unpacks concatenated archives in order, so the last `init` wins.
    const content = Buffer.concat([await readFile(join(dirname(kernel), "initrd")), initArchive]);
    const temporary = `${initrd}.${randomUUID()}`;
    await writeFile(temporary, content, { flush: true });
    await rename(temporary, initrd);
  }
  return { kernel, initrd };
}
