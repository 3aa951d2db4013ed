/** A FUSE mount whose server never responds. Every access waits, as with a dead NFS server. */
import { closeSync, mkdirSync, openSync } from "node:fs";
import { KernelMounts } from "../../src/adapters/runtimes/oci/mounts/kernel-mounts.ts";
import { SystemCallError } from "../../src/linux/libc.ts";

/** Mounts over `target`. Disposal fails the waiting calls and unmounts. */
export function mountDeadFileSystem(target: string): Disposable {
  const mounts = new KernelMounts();
  const fd = openSync("/dev/fuse", "r+");
  const dispose = (): void => {
    closeSync(fd);
    mounts.unmount(target);
    mounts.close();
  };
  mkdirSync(target, { recursive: true });
  const errno = mounts.mountFileSystem("fuse", target, `fd=${fd},rootmode=40000,user_id=0,group_id=0`);
  if (errno === 0) return { [Symbol.dispose]: dispose };
  dispose();
  throw new SystemCallError(`cannot mount FUSE on ${target}`, errno);
}
