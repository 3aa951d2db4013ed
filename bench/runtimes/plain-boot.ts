/** The files that plain-boot.sh boots: Debian's kernel as packaged, an initrd, and a root disk. */
import { copyFile, mkdir, mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { kernelPackage, vmGuest } from "../../test/vm-guest.ts";
import { run } from "../node/measure.ts";

/** Returns a function that boots `args` from the directory `root`, and resolves to the server's response. */
export async function preparePlainBoot(
  directory: string,
  root: string,
  args: readonly string[],
): Promise<() => Promise<string>> {
  await mkdir(directory);
  await run(["dpkg-deb", "--extract", kernelPackage(), directory]);
  const [kernel] = new Bun.Glob("boot/vmlinuz-*").scanSync({ cwd: directory, absolute: true });
  await copyFile(defined(kernel, "the package has a kernel"), join(directory, "vmlinuz"));
  await copyFile(join(await vmGuest(), "initrd"), join(directory, "initrd"));
  await run(["mkfs.erofs", "--quiet", join(directory, "root.erofs"), root]);
  await run(["crun", "spec", "--bundle", directory]);
  const file = Bun.file(join(directory, "config.json"));
  const config: { readonly process: object; readonly linux: object } = await file.json();
  const namespaces = ["pid", "ipc", "uts", "mount"].map((type) => ({ type }));
  await file.write(
    JSON.stringify({
      ...config,
      root: { path: "/root" },
      process: { ...config.process, terminal: false, args },
      linux: { ...config.linux, namespaces },
    }),
  );
  return async () =>
    run([
      ...["unshare", "--net", "--pid", "--kill-child", `--wd=${await mkdtemp(join(directory, "boot-"))}`],
      ...["bash", join(import.meta.dir, "plain-boot.sh")],
    ]);
}
