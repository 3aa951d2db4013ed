/** Observes the copies of replicated volumes in a lab. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { Lab } from "../../src/lab/lab.ts";
import { defined } from "../../src/model/assert.ts";
import type { CopyMetadata } from "../../src/model/storage/replication.ts";
import { canRun } from "../integration/machine-needs.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools, run } from "./binary.ts";
import { databasePrograms } from "./database-image.ts";
import { retried, type Fleet } from "./fleet.ts";

export interface Roles {
  readonly primary: string;
  readonly secondary: string;
}

export function canReplicate(what: string): boolean {
  const devices = ["/dev/fuse", "/dev/loop-control"].filter((path) => !existsSync(path));
  const programs = ["qemu-storage-daemon", "nbdfuse", "socat", "losetup", "mkfs.ext4", ...databasePrograms];
  return canRun(what, [...missingTools(), ...devices, ...programs]);
}

/** Returns the lab behind a fleet. Its methods act at once, because they start no `muster` process. */
export function labOf(fleet: Fleet): Lab {
  return Lab.open({ name: fleet.name, directory: join(fleet.directory, "lab") });
}

/** Waits until the leader reports two current copies, on machines that have power. */
export function untilCurrent(fleet: Fleet, name = "db"): Promise<Roles> {
  const lab = labOf(fleet);
  const machine = defined(
    fleet.machines.find((one) => lab.isOn(one)),
    "a machine with power",
  );
  return waitFor(`${name} has two current copies`, () =>
    fleet.inspect(machine, name).then(({ copies }) => {
      const current = copies?.[0]?.copies.filter((one) => one.state === "current" && lab.isOn(one.nodeName));
      const primary = current?.find(({ isPrimary }) => isPrimary)?.nodeName;
      const secondary = current?.find(({ isPrimary }) => !isPrimary)?.nodeName;
      return primary === undefined || secondary === undefined
        ? notYet(JSON.stringify(copies))
        : { primary, secondary };
    }, retried),
  );
}

/** Returns the bytes that a machine's NIC has received since the machine booted. */
export function receivedBytes(fleet: Fleet, machine: string): number {
  return Number(
    /eth0: *(\d+)/.exec(readFileSync(labOf(fleet).pathOf(machine, "/proc/1/net/dev"), "utf8"))?.[1],
  );
}

/** Returns the directory of the only copy on a machine. */
function copyDirectory(fleet: Fleet, machine: string): string {
  const directory = labOf(fleet).pathOf(machine, join(fleet.dataDirectory(machine), "copies"));
  const [id] = readdirSync(directory).filter((one) => existsSync(join(directory, one, "copy.json")));
  return join(directory, defined(id, `a copy on ${machine}`));
}

export function metadataOn(fleet: Fleet, machine: string): CopyMetadata {
  return JSON.parse(readFileSync(join(copyDirectory(fleet, machine), "copy.json"), "utf8")).metadata;
}

/** Stops `db`, and returns the complaints of `cmp` about its two images and of `e2fsck` about their content. */
export async function stopAndCompare(fleet: Fleet, sizeBytes: number): Promise<readonly string[]> {
  const { primary, secondary } = await untilCurrent(fleet);
  await fleet.text(primary, "stop", "db", "--wait");
  for (const machine of [primary, secondary])
    await waitFor(`the copy on ${machine} is closed`, () => metadataOn(fleet, machine).state === "closed");
  const imageOn = (machine: string): string => join(copyDirectory(fleet, machine), "copy.img");
  const results = [
    await run(["cmp", `--bytes=${sizeBytes}`, imageOn(primary), imageOn(secondary)]),
    await run(["e2fsck", "-fn", imageOn(secondary)]),
  ];
  return results.filter(({ code }) => code !== 0).map(({ out, errors }) => out + errors);
}
