/** Faults of a lab machine's data disk. Each fault returns its repair. The lab needs `--lossy-disks`. */
import { rename, rm, statfs } from "node:fs/promises";
import { mustRun, run } from "../binary.ts";
import type { Fleet } from "../fleet.ts";
import { labOf } from "../replicated-lab.ts";

type Repair = () => Promise<void>;

async function diskOf(fleet: Fleet, machine: string): Promise<string> {
  const directory = fleet.dataDirectory(machine);
  // A plain directory would be on the host's file system.
  await mustRun(labOf(fleet).commandFor(machine, ["mountpoint", directory]));
  return labOf(fleet).pathOf(machine, directory);
}

export async function fillDisk(fleet: Fleet, machine: string): Promise<Repair> {
  const disk = await diskOf(fleet, machine);
  const { blocks, bsize } = await statfs(disk);
  // ext4 keeps the blocks that it has allocated before the error.
  const { errors } = await run(["fallocate", `--length=${blocks * bsize}`, `${disk}/filler`], {
    LC_ALL: "C",
  });
  if (!errors.includes("No space left")) throw new Error(`the disk of ${machine} is not full: ${errors}`);
  return () => rm(`${disk}/filler`);
}

/** Every write waits for the repair. */
export function hangDisk(fleet: Fleet, machine: string): Promise<Repair> {
  return freeze(fleet, machine, 'fsfreeze -f "$0"; read -r || true; fsfreeze -u "$0"');
}

/** The disk accepts writes for 20 ms after each pause of 300 ms. */
export function slowDisk(fleet: Fleet, machine: string): Promise<Repair> {
  const pause = 'fsfreeze -f "$0"; sleep 0.3; fsfreeze -u "$0"';
  return freeze(fleet, machine, `while read -rt 0.02 || [ $? -gt 128 ]; do ${pause}; done`);
}

/**
 * Copies a running machine's disk, which hangs meanwhile. Returns a function that replaces the disk with that
 * snapshot, for which the machine must be off.
 */
export async function snapshotDisk(fleet: Fleet, machine: string): Promise<() => Promise<void>> {
  const [image, snapshot] = [`${fleet.dataDirectory(machine)}.img`, `${fleet.directory}/disk-snapshot.img`];
  const script = `fsfreeze -f "$0"; trap 'fsfreeze -u "$0"' EXIT; cp --sparse=always "$1" "$2"`;
  const untilThawed = await freeze(fleet, machine, script, image, snapshot);
  await untilThawed();
  return () => rename(snapshot, image);
}

/** The script thaws when its input ends, and so also if the test is killed. A waiting writer ignores SIGKILL. */
async function freeze(
  fleet: Fleet,
  machine: string,
  script: string,
  ...args: readonly string[]
): Promise<Repair> {
  const shell = Bun.spawn(["bash", "-ec", script, await diskOf(fleet, machine), ...args], {
    stdin: "pipe",
    detached: true,
  });
  return async () => {
    await shell.stdin.end();
    if ((await shell.exited) !== 0) throw new Error(`fsfreeze failed on ${machine}`);
  };
}
