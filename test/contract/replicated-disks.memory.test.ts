import { MemoryDiskHost } from "../../src/adapters/replicated-disks/memory-disk-host.ts";
import { MemoryDisks } from "../../src/adapters/replicated-disks/memory-disks.ts";
import { fileSystemErrors, superblock } from "../../src/adapters/replicated-disks/memory-image.ts";
import { MemoryLinkNetwork } from "../../src/adapters/replicated-disks/memory-link.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { runSeed } from "../rounds.ts";
import { type DiskMachine, DiskPair, id, runReplicatedDisksSuite } from "./replicated-disks-suite.ts";
import { runDiskSnapshotsSuite } from "./replicated-snapshots-suite.ts";

function machineOn(network: MemoryLinkNetwork, name: string): DiskMachine {
  const host = new MemoryDiskHost(network, name);
  host.snapshotMs = 200;
  const plain = new Map<string, Map<string, string>>();
  const open = (): MemoryDisks =>
    new MemoryDisks({
      host,
      clock: network.clock,
      filesAt: (path) => plain.get(path),
      putFiles: (path, files) => plain.set(path, files),
    });
  let disks = open();
  const image = () => defined(host.copies.get(id), "the copy").image;
  return {
    get disks() {
      return disks;
    },
    restartAgent: () => (disks = open()),
    write: async (directory, file, text) => {
      const at = host.volumeAt(directory);
      return at !== undefined && (await at.mount.write(`${at.volume}/${file}`, text)) && at.mount.flush();
    },
    read: async (directory, file) => {
      const at = host.volumeAt(directory);
      return at?.mount.failure === undefined ? at?.mount.image.read(`${at.volume}/${file}`) : undefined;
    },
    settle: async () => {},
    makePlain: (files) => {
      const path = `/plain/${plain.size}`;
      plain.set(path, new Map(Object.entries(files)));
      return path;
    },
    readPlain: (directory) => Object.fromEntries(plain.get(directory) ?? []),
    pauseServer: (isPaused) => (host.isPaused = isPaused),
    pauseDaemon: (isPaused) => host.mounts.forEach((mount) => (mount.isHung = isPaused)),
    fillDisk: async () => void (host.capacityBytes -= host.freeBytes),
    cyclePower: async () => {
      host.losePower();
      host.isPowered = true;
    },
    damage: async (kind) => {
      if (kind === "deleted") image().file = kind;
      else if (kind === "truncated") image().overwrite();
      else if (kind === "superblock") image().write(superblock, "");
      else image().write(kind === "inode" ? fileSystemErrors : "data/early", "damaged");
    },
    backUpImage: async () => {
      const backup = image().snapshot();
      return async () => image().overwrite(backup);
    },
    killDaemon: async () => host.killDaemons(),
    failDisk: async () => host.failDisk(),
    readOverwritten: async ({ atMs }) => image().keptLogs.get(atMs)?.get("data/early"),
    imageDigest: async () =>
      String(Bun.hash([...(host.copies.get(id)?.image.blocks ?? [])].map(String).toSorted().join())),
    [Symbol.asyncDispose]: async () => host.losePower(),
  };
}

const network = new MemoryLinkNetwork({ clock: new SystemClock(), rng: createRng(runSeed) });
const setup = async (): Promise<DiskPair> => new DiskPair(machineOn(network, "a"), machineOn(network, "b"));
runReplicatedDisksSuite("memory", setup);
runDiskSnapshotsSuite("memory", setup);
