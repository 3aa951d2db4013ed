/** The files that a VM adds to a container's bundle directory, whose config.json describes QEMU's sandbox. */
import { join } from "node:path";
import type { BundlePaths } from "../../monitored/bundle/layout.ts";

export interface VmPaths {
  /** The empty root directory of QEMU's sandbox. */
  readonly sandboxRoot: string;
  /** QEMU's working directory: a small tmpfs with its sockets and FIFOs. */
  readonly run: string;
  /** The exit code that a Linux guest reports, followed by its number of OOM kills. */
  readonly code: string;
  /** The OCI configuration of the program in a Linux guest, with host paths. */
  readonly guestConfig: string;
  /** The writable layer. */
  readonly disk: string;
  /** The directory in which the image is mounted while its root disk is built. */
  readonly image: string;
  /** An empty file that exists until the guest is ready to start its program. */
  readonly booting: string;
  /** An empty file that exists if QEMU uses KVM. */
  readonly kvm: string;
  /** A directory with an empty file for each declared file whose new content the guest lacks. */
  readonly stale: string;
}

export function vmPaths({ directory }: Pick<BundlePaths, "directory">): VmPaths {
  return {
    sandboxRoot: join(directory, "sandbox"),
    run: join(directory, "run"),
    code: join(directory, "run/code"),
    guestConfig: join(directory, "guest.json"),
    disk: join(directory, "disk"),
    image: join(directory, "image"),
    booting: join(directory, "booting"),
    kvm: join(directory, "kvm"),
    stale: join(directory, "stale"),
  };
}
