import { MemoryDiskHost } from "../../src/adapters/replicated-disks/memory-disk-host.ts";
import { MemoryImage } from "../../src/adapters/replicated-disks/memory-image.ts";
import { MemoryLinkNetwork } from "../../src/adapters/replicated-disks/memory-link.ts";
import { MemoryMount } from "../../src/adapters/replicated-disks/memory-mount.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { MemoryVolumes } from "../../src/adapters/volumes/memory-volumes.ts";
import { MemorySwaps } from "../../src/adapters/volumes/restore/memory-swaps.ts";
import { createRng } from "../../src/core/rng.ts";
import { assert } from "../../src/model/assert.ts";
import { memoryMachine } from "./memory-copier-machine.ts";
import { control, data } from "./snapshot-store-suite.ts";
import { runVolumeSwapsSuite } from "./volume-swaps-suite.ts";

runVolumeSwapsSuite("memory", (isImage) => {
  const machine = memoryMachine();
  const { volumes } = machine;
  assert(volumes instanceof MemoryVolumes, "the volumes are fake");
  const clock = new SystemClock();
  const disks = new MemoryDiskHost(new MemoryLinkNetwork({ clock, rng: createRng(1) }), "a");
  const mount = new MemoryMount(disks.network, disks, "copy", new MemoryImage());
  disks.mounts.set(mount.id, mount);
  return {
    ...machine,
    swaps: new MemorySwaps({ volumes, disks, clock }),
    site: { signal: control.signal, ...(isImage && { image: mount.path }) },
    async addFile(volume, name) {
      if (isImage) return mount.write(`${volume}/${name}`, "x").then(() => `${mount.path}/${volume}`);
      await machine.write({ ...data, volume }, { [name]: "x" });
      return `/volumes/${data.owner.deployment}/${volume}`;
    },
    namesIn: (path) => [
      ...(volumes.filesAt(path) ?? mount.image.filesOf(path.slice(mount.path.length + 1))).keys(),
    ],
  };
});
