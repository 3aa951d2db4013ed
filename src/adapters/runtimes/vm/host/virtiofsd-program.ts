/**
 * The choice among a machine's virtiofsd programs. The one that QEMU included until version 8 writes mapped
 * pages through the program's `O_APPEND` descriptor, and so to the end of the file. Its only remedy,
 * `writeback`, loses completed writes at a kill and ignores other writers, so that program serves only
 * read-only mounts.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { causeText, type Cause } from "../../../../model/causes/cause.ts";
import { prepareVmsCommand } from "../../../../model/problems/advice-text.ts";

export const standaloneVirtiofsd = "/usr/libexec/virtiofsd";
export const qemuVirtiofsd = "/usr/lib/qemu/virtiofsd";

/** Returns the command for an unpacked copy. The dynamic loader has the name that `ps` should show. */
export function unpackedVirtiofsd(directory: string): readonly [string, ...string[]] {
  return [join(directory, "virtiofsd"), "--library-path", directory, join(directory, "program")];
}

export function findVirtiofsd(guestDirectory: string): readonly string[] | undefined {
  const unpacked = unpackedVirtiofsd(join(guestDirectory, "virtiofsd"));
  return ([[standaloneVirtiofsd], unpacked, [qemuVirtiofsd]] as const).find(([path]) => existsSync(path));
}

/** Returns why the machine's VMs cannot have writable mounts, if they cannot. */
export function writableMountProblem(guestDirectory: string): Cause | undefined {
  return findVirtiofsd(guestDirectory)?.[0] === qemuVirtiofsd
    ? causeText("virtiofsd-old", { command: prepareVmsCommand })
    : undefined;
}
