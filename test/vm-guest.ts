/** A prepared guest directory for tests and benchmarks, cached in .tools. */
import { existsSync, mkdirSync, readFileSync, realpathSync, statSync } from "node:fs";
import { join } from "node:path";
import { initrdName } from "../src/adapters/runtimes/vm/guest-files.ts";
import { buildGuest } from "../src/adapters/runtimes/vm/prepare/build-guest.ts";
import { standaloneVirtiofsd } from "../src/adapters/runtimes/vm/host/virtiofsd-program.ts";
import { unpackVirtiofsd } from "../src/adapters/runtimes/vm/prepare/unpack-virtiofsd.ts";
import { tryLock } from "../src/linux/file-lock.ts";

const root = join(import.meta.dir, "..");

const kernelPath = join(root, ".tools/vm-kernel.deb");

/** Returns the missing kernel, if any, for a test file's list of prerequisites. */
export function missingKernel(): readonly string[] {
  return existsSync(kernelPath) ? [] : ["Debian's cloud kernel"];
}

/** Returns the path of Debian's cloud kernel package, which scripts/system-tools.sh downloads. */
export function kernelPackage(): string {
  if (!existsSync(kernelPath)) throw new Error(`${kernelPath} is missing; run ./check.sh vm to download it`);
  return realpathSync(kernelPath);
}

/** Returns a directory for the setting `vm-dir`. A change to the kernel or the builder gives a new directory. */
export async function vmGuest(): Promise<string> {
  const builder = ["initrd", "kernel-tree"].map((name) =>
    readFileSync(join(root, `src/adapters/runtimes/vm/prepare/${name}.ts`), "utf8"),
  );
  const key = Bun.hash([statSync(kernelPackage()).size, initrdName, ...builder].join()).toString(16);
  const directory = join(kernelPackage(), "../vm-guests", key);
  mkdirSync(directory, { recursive: true });
  const steps = { sources: async () => [kernelPackage()], verify: async () => {} };
  const ensure = async (name: string, make: () => Promise<unknown>): Promise<void> => {
    while (!existsSync(join(directory, name))) {
      const lock = tryLock(join(directory, "tests.lock"));
      if (lock === undefined) await Bun.sleep(200);
      else await make().finally(() => lock.release());
    }
  };
  await ensure("kernel", () => buildGuest(directory, steps));
  if (!existsSync(standaloneVirtiofsd)) await ensure("virtiofsd", () => unpackVirtiofsd(directory));
  return directory;
}

// check.sh runs this file first, so that no test has to download virtiofsd.
if (import.meta.main && existsSync(kernelPath)) await vmGuest();
