/** The programs and files that `runtime: vm` needs on a machine. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { MissingRequirement } from "../../../model/runtimes/requirement.ts";
import { missingPrograms } from "../requirements.ts";

const qemu =
  process.arch === "arm64"
    ? { "qemu-system-aarch64": "qemu-system-arm" }
    : { "qemu-system-x86_64": "qemu-system-x86" };

export function missingForUnikernel(): readonly MissingRequirement[] {
  return missingPrograms({ ...qemu, tc: "iproute2" });
}

export function missingForVm(vmDir: string): readonly MissingRequirement[] {
  const guest: MissingRequirement = { what: `the guest in ${vmDir}`, providedBy: "vm-prepare" };
  return [
    ...missingForUnikernel(),
    ...missingPrograms({ "mkfs.erofs": "erofs-utils", "mkfs.ext4": "e2fsprogs" }),
    ...(existsSync(join(vmDir, "kernel")) ? [] : [guest]),
  ];
}
