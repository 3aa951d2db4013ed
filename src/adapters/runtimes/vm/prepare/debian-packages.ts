/** The Debian packages that a machine needs for microVMs, and their download with apt. */
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { qemuProgram } from "../host/qemu-command.ts";
import { runTool } from "./run-tool.ts";

const isArm = process.arch === "arm64";
const apt = ["apt-get", "-qq", "-o", "DPkg::Lock::Timeout=300"] as const;

/** Packages by the program that they provide. */
const required = {
  [qemuProgram]: isArm ? "qemu-system-arm" : "qemu-system-x86",
  "mkfs.erofs": "erofs-utils",
  "mkfs.ext4": "e2fsprogs",
  tc: "iproute2",
  busybox: "busybox-static",
  crun: "crun",
};
/** Only some kernels need these. */
const decompressors = { lz4: "lz4", xz: "xz-utils" };

function missingOf(packages: Readonly<Record<string, string>>): readonly string[] {
  return Object.entries(packages).flatMap(([program, name]) => (Bun.which(program) === null ? name : []));
}

export class DebianPackages {
  readonly #report: (progress: string) => void;
  readonly #hasApt = Bun.which("apt-get") !== null;
  #update: Promise<unknown> | undefined;

  constructor(report: (progress: string) => void) {
    this.#report = report;
  }

  /** Installs the missing packages, and returns their names. */
  async installMissing(): Promise<readonly string[]> {
    if (!this.#hasApt) {
      const missing = missingOf(required);
      if (missing.length === 0) return [];
      throw new Error(
        `this machine has no apt-get; install the equivalents of these Debian packages: ${missing.join(" ")}`,
      );
    }
    const installed = await this.#install(missingOf({ ...required, ...decompressors }));
    // Debian 12 ships virtiofsd with QEMU. Later releases have a separate package.
    const hasVirtiofsd = ["/usr/lib/qemu/virtiofsd", "/usr/libexec/virtiofsd"].some((path) =>
      existsSync(path),
    );
    return [...installed, ...(await this.#install(hasVirtiofsd ? [] : ["virtiofsd"]))];
  }

  /** Downloads the cloud kernel into an empty directory without installing it, and returns the file's path. */
  async downloadKernel(directory: string): Promise<string> {
    const metapackage = `linux-image-cloud-${isArm ? "arm64" : "amd64"}`;
    const advice = "pass a Debian kernel package, or a directory with its files, with --kernel";
    if (!this.#hasApt) throw new Error(`this machine has no apt-get to download a kernel; ${advice}`);
    await this.#updateLists();
    const dependencies = await runTool(["apt-cache", "depends", metapackage]).catch(() => "");
    const name = /Depends: (linux-image-\S+)/.exec(String(dependencies))?.[1];
    if (name === undefined) throw new Error(`apt does not offer ${metapackage}; ${advice}`);
    this.#report(`downloading ${name}`);
    await runTool([...apt, "download", name], { cwd: directory });
    return join(directory, ...(await readdir(directory)));
  }

  async #install(packages: readonly string[]): Promise<readonly string[]> {
    if (packages.length === 0) return [];
    await this.#updateLists();
    this.#report(`installing Debian packages: ${packages.join(" ")}`);
    await runTool([...apt, "install", "--yes", "--no-remove", "--no-install-recommends", ...packages]);
    return packages;
  }

  /** A failure is only reported, because it may concern an unrelated package source. */
  async #updateLists(): Promise<void> {
    this.#update ??= runTool([...apt, "update"]).catch(() =>
      this.#report("apt-get update failed; using the existing package lists"),
    );
    await this.#update;
  }
}
