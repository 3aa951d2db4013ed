/** The Debian packages that a machine needs for microVMs, and their download with apt. */
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { errorMessage } from "../../../../model/error-message.ts";
import { qemuProgram } from "../host/qemu-command.ts";
import { qemuVirtiofsd, standaloneVirtiofsd, writableMountProblem } from "../host/virtiofsd-program.ts";
import { runTool } from "./run-tool.ts";
import { unpackVirtiofsd } from "./unpack-virtiofsd.ts";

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

/** Debian's kernel, and Ubuntu's. Only Ubuntu's generic metapackage depends on all modules. */
const kernelMetapackages = [`linux-image-cloud-${isArm ? "arm64" : "amd64"}`, "linux-image-generic"];

/**
 * Returns the packages of the distribution's kernel. Ubuntu, and Debian after 13, divide a kernel among several
 * packages whose names end in its release. `depends` returns the output of `apt-cache depends`.
 */
export async function kernelPackages(depends: (name: string) => Promise<string>): Promise<readonly string[]> {
  for (const metapackage of kernelMetapackages) {
    const names = new Set([metapackage]);
    // The loop also visits the names that it adds.
    for (const name of names)
      for (const dependency of (await depends(name)).match(/(?<=Depends: )linux-[a-z-]+-\d+\.\S+/g) ?? [])
        names.add(dependency);
    if (names.size > 1) return [...names].slice(1);
  }
  return [];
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
    const hasVirtiofsd = [qemuVirtiofsd, standaloneVirtiofsd].some((path) => existsSync(path));
    return [...installed, ...(await this.#install(hasVirtiofsd ? [] : ["virtiofsd"]))];
  }

  /** Downloads a kernel's packages into an empty directory without installing them, and returns their paths. */
  async downloadKernel(directory: string): Promise<readonly string[]> {
    const advice = "pass a Debian kernel package, or a directory with its files, with --kernel";
    if (!this.#hasApt) throw new Error(`this machine has no apt-get to download a kernel; ${advice}`);
    await this.#updateLists();
    const names = await kernelPackages((name) =>
      runTool(["apt-cache", "depends", "--important", name]).then(String, () => ""),
    );
    if (names.length === 0)
      throw new Error(`apt offers neither ${kernelMetapackages.join(" nor ")}; ${advice}`);
    this.#report(`downloading ${names.join(" ")}`);
    await runTool([...apt, "download", ...names], { cwd: directory });
    return (await readdir(directory)).map((file) => join(directory, file));
  }

  /** Supersedes QEMU's virtiofsd. A failure is only reported, so that an offline machine can be prepared. */
  async updateVirtiofsd(directory: string): Promise<void> {
    if (existsSync(standaloneVirtiofsd) || !existsSync(qemuVirtiofsd)) return;
    this.#report("downloading virtiofsd from Debian 13");
    await this.#updateLists();
    await unpackVirtiofsd(directory).catch((error: unknown) => {
      this.#report(`cannot get virtiofsd: ${errorMessage(error)}`);
      if (writableMountProblem(directory) !== undefined)
        this.#report(
          `warning: VMs cannot have writable mounts until you install virtiofsd 1.10 or later as ${standaloneVirtiofsd}`,
        );
    });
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
