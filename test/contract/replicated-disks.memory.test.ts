import { MemoryDiskHost } from "../../src/adapters/replicated-disks/memory-disk-host.ts";
import { MemoryDisks } from "../../src/adapters/replicated-disks/memory-disks.ts";
import { MemoryLinkNetwork } from "../../src/adapters/replicated-disks/memory-link.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { createRng } from "../../src/core/rng.ts";
import { runSeed } from "../rounds.ts";
import { type DiskMachine, DiskPair, id, runReplicatedDisksSuite } from "./replicated-disks-suite.ts";

function machineOn(network: MemoryLinkNetwork, name: string): DiskMachine {
  const host = new MemoryDiskHost(network, name);
  const plain = new Map<string, Map<string, string>>();
  const open = (): MemoryDisks =>
    new MemoryDisks({ host, clock: network.clock, filesAt: (path) => plain.get(path) });
  let disks = open();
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
    killDaemon: async () => host.killDaemons(),
    failDisk: async () => host.failDisk(),
    imageDigest: async () =>
      String(Bun.hash([...(host.copies.get(id)?.image.blocks ?? [])].map(String).toSorted().join())),
    [Symbol.asyncDispose]: async () => host.losePower(),
  };
}

runReplicatedDisksSuite("memory", async () => {
  const network = new MemoryLinkNetwork({ clock: new SystemClock(), rng: createRng(runSeed) });
  return new DiskPair(machineOn(network, "a"), machineOn(network, "b"));
});
