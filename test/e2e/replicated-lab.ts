/** Observes the copies of replicated volumes in a lab. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { open } from "node:fs/promises";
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

export function canReplicate(what: string, workload: readonly string[] = databasePrograms): boolean {
  const devices = ["/dev/fuse", "/dev/loop-control"].filter((path) => !existsSync(path));
  const programs = ["qemu-storage-daemon", "nbdfuse", "socat", "losetup", "mkfs.ext4", ...workload];
  return canRun(what, [...missingTools(), ...devices, ...programs]);
}

/** Returns the lab behind a fleet. Its methods act at once, because they start no `muster` process. */
export function labOf(fleet: Fleet): Lab {
  return Lab.open({ name: fleet.name, directory: join(fleet.directory, "lab") });
}

/** Waits until the leader reports two current copies, on machines that have power and that it sees as up. */
export function untilCurrent(fleet: Fleet, name = "db"): Promise<Roles> {
  const lab = labOf(fleet);
  const machine = defined(
    fleet.machines.find((one) => lab.isOn(one)),
    "a machine with power",
  );
  return waitFor(`${name} has two current copies`, () =>
    fleet.inspect(machine, name).then(({ copies }) => {
      const current = copies?.[0]?.copies.filter(
        (one) => one.state === "current" && one.isNodeUp && lab.isOn(one.nodeName),
      );
      const primary = current?.find(({ isPrimary }) => isPrimary)?.nodeName;
      const secondary = current?.find(({ isPrimary }) => !isPrimary)?.nodeName;
      return primary === undefined || secondary === undefined
        ? notYet(JSON.stringify(copies))
        : { primary, secondary };
    }, retried),
  );
}

/** Returns the machines with current copies, according to the leader. */
export function currentMachines(fleet: Fleet, witness: string, name: string): Promise<readonly string[]> {
  return waitFor(`the leader lists the copies of ${name}`, () =>
    fleet
      .inspect(witness, name)
      .then(
        ({ copies }) =>
          copies?.[0]?.copies.filter(({ state }) => state === "current").map(({ nodeName }) => nodeName),
        retried,
      ),
  );
}

/**
 * Waits until the log no longer lists the copy on `lost` as current, and returns true. Returns false if that
 * copy is the only current one, so that the replica must wait for its machine. Under load, a primary may release
 * its link at any time, also between `untilCurrent` and a fault.
 */
export async function continuesWithout(fleet: Fleet, lost: string, name = "db"): Promise<boolean> {
  const witness = defined(
    fleet.machines.find((one) => one !== lost),
    "another machine",
  );
  const current = await waitFor(`${name} continues without ${lost}, or waits for it`, async () => {
    const machines = await currentMachines(fleet, witness, name);
    return machines.length > 1 && machines.includes(lost)
      ? notYet(`${machines.join()} are current`)
      : machines;
  });
  if (!current.includes(lost)) return true;
  // A secondary that fails to mount its copy leaves the same record, and must fail the test.
  const events = await fleet.text(witness, "events", name, "--json");
  if (events.includes("its copy is unusable")) throw new Error(`a copy of ${name} is unusable: ${events}`);
  console.log(`${name} cannot fail over, because ${lost} has the only current copy`);
  return false;
}

/**
 * Injects a fault until it meets two current copies, so that no test passes without a failover. `inject`
 * returns the result of `continuesWithout`, and repairs its fault in either case.
 */
export async function untilContinued(
  fleet: Fleet,
  inject: (roles: Roles) => Promise<boolean>,
  name = "db",
): Promise<void> {
  const faultsMax = 3;
  for (let count = 0; count < faultsMax; count++) {
    await fleet.untilAllAlive();
    if (await inject(await untilCurrent(fleet, name))) return;
  }
  throw new Error(`${name} waited for the lost machine after each of ${faultsMax} faults`);
}

/** Returns the bytes that a machine's NIC has received since the machine booted. */
export function receivedBytes(fleet: Fleet, machine: string): number {
  return Number(
    /eth0: *(\d+)/.exec(readFileSync(labOf(fleet).pathOf(machine, "/proc/1/net/dev"), "utf8"))?.[1],
  );
}

/** Returns the directory of the only copy on a machine. */
export function copyDirectory(fleet: Fleet, machine: string): string {
  const directory = labOf(fleet).pathOf(machine, join(fleet.dataDirectory(machine), "copies"));
  const [id] = readdirSync(directory).filter((one) => existsSync(join(directory, one, "copy.json")));
  return join(directory, defined(id, `a copy on ${machine}`));
}

function imageOn(fleet: Fleet, machine: string): string {
  return join(copyDirectory(fleet, machine), "copy.img");
}

/** Returns the machines whose image has the text in its first `sizeBytes`. */
export async function machinesWithText(
  fleet: Fleet,
  text: string,
  sizeBytes: number,
): Promise<readonly string[]> {
  const found: string[] = [];
  for (const machine of fleet.machines) {
    const image = Bun.file(imageOn(fleet, machine)).slice(0, sizeBytes);
    if (Buffer.from(await image.arrayBuffer()).includes(text)) found.push(machine);
  }
  return found;
}

/** Changes the first occurrence of a text in a machine's image, as a faulty disk would. */
export async function damageText(
  fleet: Fleet,
  machine: string,
  text: string,
  sizeBytes: number,
): Promise<void> {
  await using image = await open(imageOn(fleet, machine), "r+");
  const { buffer } = await image.read(Buffer.alloc(sizeBytes), 0, sizeBytes, 0);
  const offset = buffer.indexOf(text);
  if (offset === -1) throw new Error(`the image on ${machine} does not contain ${text}`);
  await image.write("?", offset);
  await image.sync();
}

export function metadataOn(fleet: Fleet, machine: string): CopyMetadata {
  return JSON.parse(readFileSync(join(copyDirectory(fleet, machine), "copy.json"), "utf8")).metadata;
}

/** Stops `db` with both copies closed. If the link is released during the stop, the copies need a resync first. */
function stopWithClosedCopies(fleet: Fleet): Promise<Roles> {
  return waitFor("db stops with two current copies", async () => {
    const roles = await untilCurrent(fleet);
    const machines = [roles.primary, roles.secondary];
    const areClosed = (): boolean => machines.every((one) => metadataOn(fleet, one).state === "closed");
    await fleet.text("n1", "stop", "db", "--wait", "--timeout=5m");
    await waitFor(
      "both copies are closed, or one is outdated",
      async () => areClosed() || (await currentMachines(fleet, "n1", "db")).length === 1,
    );
    if (areClosed()) return roles;
    await fleet.text("n1", "scale", "db", "1", "--wait", "--timeout=5m");
    return notYet("the link was released during the stop");
  });
}

/** Stops `db`, and returns the complaints of `cmp` about its two images and of `e2fsck` about their content. */
export async function stopAndCompare(fleet: Fleet, sizeBytes: number): Promise<readonly string[]> {
  const { primary, secondary } = await stopWithClosedCopies(fleet);
  const results = [
    await run(["cmp", `--bytes=${sizeBytes}`, imageOn(fleet, primary), imageOn(fleet, secondary)]),
    await run(["e2fsck", "-fn", imageOn(fleet, secondary)]),
  ];
  return results.filter(({ code }) => code !== 0).map(({ out, errors }) => out + errors);
}
