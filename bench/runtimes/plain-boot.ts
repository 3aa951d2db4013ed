/** The files that plain-boot.sh boots: Debian's kernel as packaged, an initrd, and a root disk. */
import { copyFile, mkdir, mkdtemp } from "node:fs/promises";
import { join } from "node:path";
import { cpioArchive } from "../../src/adapters/runtimes/vm/prepare/cpio.ts";
import { defined } from "../../src/model/assert.ts";
import { kernelPackage, vmGuest } from "../../test/vm-guest.ts";
import { run } from "../node/measure.ts";

/** Replaces Muster's `init`, so that the baseline does not change with Muster. */
const init = `#!/bin/busybox sh
export PATH=/bin
mkdir -p /p /b /lower /rw /root
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs dev /dev; mount -t cgroup2 cgroup /sys/fs/cgroup
for module in /m/*; do case $module in *pci*) ;; *) insmod $module ;; esac; done
until [ -e /p/control ]; do
  for port in /sys/class/virtio-ports/*; do read -r name <$port/name && ln -sf /dev/\${port##*/} /p/$name; done 2>&-
done
exec 3<>/p/control; echo ready >&3; exec sh <&3 >&3 2>&3 3>&-
`;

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
  const initrd = await Bun.file(join(await vmGuest(), "initrd")).bytes();
  await Bun.write(join(directory, "initrd"), [
    initrd,
    cpioArchive([{ kind: "file", path: "init", content: init }]),
  ]);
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
