/** The host's preparation for a Linux guest: the bundle, the root disk and QEMU's command line. */
import { chmodSync, readFileSync, statSync } from "node:fs";
import type { ImageCache } from "../../image-cache.ts";
import { hangingMountsOf } from "../../monitored/bundle/hanging-mounts.ts";
import type { NewContainer } from "../../monitored/container-kind.ts";
import { allCapabilities, grantCapabilities } from "../../monitored/process-config/capabilities.ts";
import { openFiles } from "../../monitored/process-config/open-files.ts";
import { rlimitsOf } from "../../monitored/process-config/ulimits.ts";
import { badSpec } from "../../monitored/runtime-failure.ts";
import { findInit } from "../../oci/config/init-program.ts";
import { fillBundle } from "../../oci/make-bundle.ts";
import type { Bundles } from "../../oci/bundles.ts";
import { memoryLimitOf } from "../../../../model/runtimes/vm.ts";
import { acceleration } from "../acceleration.ts";
import { guestFiles } from "../guest-files.ts";
import { rootDisk } from "../host/disks.ts";
import { networkArguments, tscKilohertz, type QemuMachine } from "../host/qemu-command.ts";
import type { QemuLaunch } from "../host/sandbox-config.ts";
import type { GuestLink } from "../host/tap.ts";
import { shareDevices } from "../host/virtiofs.ts";
import { vmPaths } from "../host/vm-paths.ts";
import { deviceArguments, type GuestDevices } from "./devices.ts";
import { guestConfig, type GuestConfig } from "./guest-config.ts";
import { linuxMachine } from "./linux-machine.ts";

export interface BootPlan {
  readonly launch: QemuLaunch;
  readonly links: readonly GuestLink[];
  readonly devices: GuestDevices;
  readonly config: GuestConfig;
}

export interface PlanContext {
  readonly bundles: Bundles;
  readonly images: ImageCache;
  readonly guestDirectory: string;
  readonly pidsMax: number;
}

/** The guest kernel's `fs.nr_open`. */
const guestFilesMax = "1048576";

/** Prepares everything except the writable disk. The bundle directory must exist. */
export async function planBoot(
  container: NewContainer,
  links: readonly GuestLink[],
  context: PlanContext,
): Promise<BootPlan> {
  const { spec, paths } = container;
  await fillGuestBundle(container, context);
  const init = spec.init === true ? findInit(spec.id) : undefined;
  const config = guestConfig(readFileSync(vmPaths(paths).guestConfig, "utf8"), paths, init);
  const devices = {
    tscKilohertz: tscKilohertz(),
    hasTerminal: spec.terminal === true,
    shares: shareDevices(config.shares, hangingMountsOf(spec).length > 0),
    sharedFilesMax: context.bundles.machine.filesMax,
    hasInit: init !== undefined,
  };
  const machine: QemuMachine = {
    ...(await linuxMachine(spec, await acceleration(context.guestDirectory))),
    memoryBackend: config.shares.length > 0 ? "memory-backend-memfd,share=on" : undefined,
  };
  const { kernel, initrd } = await guestFiles(context.guestDirectory);
  const files = {
    kernel: { source: worldReadable(kernel) },
    initrd: { source: worldReadable(initrd) },
    root: { source: await rootDisk(container, context.images, context.bundles.machine.mounts) },
    rw: { source: vmPaths(paths).disk, isWritable: true },
    ...(init === undefined ? {} : { init: { source: init } }),
  };
  const args = [...deviceArguments(machine, devices), ...networkArguments(links)];
  // The boot runs no code of the image, so the CPU limit applies only afterwards.
  return { launch: { machine, args, files, cpuMillis: 0 }, links, devices, config };
}

/** Fills the bundle as for an OCI runtime, but with the guest kernel's features instead of the host's. */
async function fillGuestBundle(container: NewContainer, context: PlanContext): Promise<void> {
  const { sandbox: _sandbox, ...spec } = container.spec;
  const capabilities = grantCapabilities(spec.capabilities, allCapabilities);
  if (!capabilities.ok) throw badSpec(spec.id, capabilities.detail);
  const ulimits = rlimitsOf(spec.ulimits, allCapabilities, () => guestFilesMax);
  if (!ulimits.ok) throw badSpec(spec.id, ulimits.detail);
  const features = {
    hasSwapLimit: false,
    missingCgroupFeatures: [],
    thermalCounters: [],
    oomScoreAdj: 0,
    filesMax: openFiles.hard,
  };
  const { machine, sandboxes, metas, fills, appArmor, bundleCommand } = context.bundles;
  await fillBundle(
    {
      ...container,
      spec: { ...spec, memoryBytes: memoryLimitOf({ runtime: "vm" }, spec.memoryBytes) },
      paths: { ...container.paths, config: vmPaths(container.paths).guestConfig },
    },
    { sandboxes, metas, fills, appArmor, bundleCommand, machine: { ...machine, ...features } },
    {
      program: {
        name: "vm",
        canShareMounts: false,
        unknownCapabilities: [],
        sharesKernel: false,
        knowsRecursiveReadOnly: false,
      },
      pidsMax: context.pidsMax,
      capabilities: capabilities.names,
      rlimits: ulimits.limits,
      devices: [],
      range: undefined,
    },
  );
}

/** Undoes a strict umask, under which QEMU's user could not read the file. */
function worldReadable(path: string): string {
  if ((statSync(path).mode & 0o004) === 0) chmodSync(path, 0o644);
  return path;
}
