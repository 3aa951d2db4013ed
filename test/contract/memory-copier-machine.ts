import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { MemoryCopier } from "../../src/adapters/volumes/memory-copier.ts";
import { MemoryVolumes } from "../../src/adapters/volumes/memory-volumes.ts";
import { MemorySnapshots } from "../../src/adapters/volumes/snapshots/memory-snapshots.ts";
import type { SnapshotMachine } from "./snapshot-store-suite.ts";
import type { CopierMachine } from "./volume-copier-suite.ts";

export function memoryMachine(): CopierMachine & SnapshotMachine {
  const volumes = new MemoryVolumes();
  const restarted = (): MemoryCopier => new MemoryCopier({ volumes, clock: new SystemClock() });
  return {
    volumes,
    copier: restarted(),
    restarted,
    write: async ({ owner, volume }, files) => {
      await volumes.directory(owner, volume, { replica: 0, promise: "g/1", atMs: 5 });
      const held = volumes.files(owner.deployment, volume);
      for (const [name, text] of Object.entries(files))
        if (text === undefined) held?.delete(name);
        else held?.set(name, text);
    },
    writeOutside: (files) => {
      volumes.outside.set("/outside", new Map(Object.entries(files)));
      return "/outside";
    },
    read: async ({ owner, volume }) => Object.fromEntries(volumes.files(owner.deployment, volume) ?? []),
    openSnapshots: () => new MemorySnapshots({ volumes, clock: new SystemClock() }),
    readSnapshot: (id, volume) => Object.fromEntries(volumes.snapshots.get(id)?.volumes.get(volume) ?? []),
    mark: (id) => void Object.assign(volumes.snapshots.get(id) ?? {}, { marker: "" }),
    dispose: async () => {},
  };
}
