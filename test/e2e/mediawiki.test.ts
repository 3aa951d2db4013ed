/**
 * The unchanged examples/mediawiki behind the ingress and a floating IP, on lossy disks. One user edits and one
 * uploads through a rolling update, 30 power losses and 5 partitions. The outage times are printed, not asserted.
 * Only the long run has this test. `MEDIAWIKI_FAULTS=3` runs only the first three faults.
 *
 * The users still reach a partitioned machine, so that an old primary gets the chance to acknowledge a write.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { copyFile, mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { median } from "../../bench/node/measure.ts";
import { createRng, shuffled } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { canRun } from "../integration/machine-needs.ts";
import { isLong, runSeed } from "../rounds.ts";
import type { Fleet } from "./fleet.ts";
import { untilOneHolder } from "./floating-lab.ts";
import { IngressLab, missingForIngress } from "./ingress-lab.ts";
import { Authors } from "./mediawiki/authors.ts";
import { WikiClient } from "./mediawiki/client.ts";
import { applyWiki, installWiki, site } from "./mediawiki/wiki-lab.ts";
import { canReplicate, continuesWithout, labOf, untilCurrent } from "./replicated-lab.ts";

const [database, volume] = ["mediawiki/db", "mediawiki/volume--uploads"];
/** An upload may be lost if it ended less than this long before a fault of the volume's primary. */
const unsyncedMs = 2_000;

/** The targets of the faults, with their numbers of power losses. Each target is also partitioned once. */
const targets = [
  ["the database's primary", 9],
  ["the volume's primary", 9],
  ["the database's secondary", 4],
  ["the volume's secondary", 4],
  ["the floating IP's machine", 4],
] as const;
type Target = (typeof targets)[number][0];

interface Fault {
  readonly kind: "power loss" | "partition";
  readonly target: Target;
}

const rng = createRng(runSeed);
const faults = shuffled(
  targets.flatMap(([target, length]): Fault[] => [
    ...Array.from({ length }, (): Fault => ({ kind: "power loss", target })),
    { kind: "partition", target },
  ]),
  rng,
).slice(0, Number(process.env["MEDIAWIKI_FAULTS"] ?? Infinity));

let internet: IngressLab;
let fleet: Fleet;
let client: WikiClient;
let authors: Authors;
const outages = new Map<string, readonly number[]>();
const unsyncedPeriods: { readonly fromMs: number; readonly toMs: number }[] = [];

/** Moves the volume to the machine without a copy of the database. On the same two machines, both would always fail over together. */
async function separatePrimaries(): Promise<void> {
  const { primary, secondary } = await untilCurrent(fleet, database);
  const third = defined(
    fleet.machines.find((one) => one !== primary && one !== secondary),
    "a third machine",
  );
  if ((await untilCurrent(fleet, volume)).primary !== third)
    await fleet.text("n1", "volume", "move", "uploads", "-n", "mediawiki", "--to", third);
}

/** Waits until the application runs with all its copies, and returns the machine of each target. */
async function untilWhole(): Promise<Readonly<Record<Target, string>>> {
  await fleet.untilAllAlive();
  await internet.untilServed(site.host);
  for (const name of [database, volume]) await untilCurrent(fleet, name);
  await authors.untilWritten();
  // The next fault must meet uploads of every age, and any phase of the periodic sync.
  await Bun.sleep(unsyncedMs + rng.int(1_000));
  const [db, uploads] = await Promise.all([untilCurrent(fleet, database), untilCurrent(fleet, volume)]);
  return {
    "the database's primary": db.primary,
    "the volume's primary": uploads.primary,
    "the database's secondary": db.secondary,
    "the volume's secondary": uploads.secondary,
    "the floating IP's machine": await untilOneHolder(fleet, site.address),
  };
}

/** Checks the writes after `sinceMs`, and returns the number of uploads that were lost within the permitted time. */
async function expectIntact(sinceMs: number): Promise<number> {
  expect(await authors.lostEdits(sinceMs), "lost edits").toEqual([]);
  const lost = await authors.lostUploads(sinceMs);
  const synced = lost.filter(
    ({ beganMs, endedMs }) => !unsyncedPeriods.some(({ fromMs, toMs }) => endedMs > fromMs && beganMs < toMs),
  );
  expect(synced, "lost uploads").toEqual([]);
  expect(client.hangs.splice(0), "hung requests").toEqual([]);
  return lost.length;
}

/** Injects a fault, and repairs it once the application works without the machine. Returns false if that machine had an only copy. */
async function survives({ kind, target }: Fault): Promise<boolean> {
  const lab = labOf(fleet);
  const roundMs = Date.now();
  const machines = await untilWhole();
  const victim = machines[target];
  const roles = targets.map(([role]) => role).filter((role) => machines[role] === victim);
  const faultMs = Date.now();
  const title = `${new Date(faultMs).toISOString()} ${kind} of ${victim} (${roles.join(", ")})`;
  console.log(title);
  await (kind === "power loss" ? lab.kill(victim) : lab.cut(victim, undefined));
  if (roles.includes("the volume's primary"))
    unsyncedPeriods.push({ fromMs: faultMs - unsyncedMs, toMs: Date.now() });
  try {
    await fleet.untilDead(
      defined(
        fleet.machines.find((one) => one !== victim),
        "another machine",
      ),
      victim,
    );
    for (const name of [database, volume]) if (!(await continuesWithout(fleet, victim, name))) return false;
    const continuedMs = Date.now();
    await authors.untilWritten();
    await authors.untilThumbnail(continuedMs);
    const seconds = authors.outageMs(faultMs) / 1_000;
    const figure = `${kind} of ${roles.filter((role) => role.endsWith("primary")).join(" and ") || "a machine without a primary"}`;
    outages.set(figure, [...(outages.get(figure) ?? []), seconds]);
    console.log(`  outage: ${seconds.toFixed(1)} s`);
  } finally {
    await (kind === "power loss" ? internet.start(victim) : lab.heal(undefined, undefined));
  }
  await expectIntact(roundMs);
  return true;
}

/** Saves the agents' logs and the failed requests, and prints their directory. */
async function saveLogs(): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "muster-mediawiki-"));
  for (const machine of fleet.machines)
    await copyFile(labOf(fleet).logOf(machine), join(directory, `${machine}.log`));
  await Bun.write(join(directory, "requests.log"), authors?.failures.join("\n") ?? "");
  console.log(`the logs are in ${directory}`);
}

const subject = "the MediaWiki example";
const isSkipped =
  !isLong || !canReplicate(subject) || !canRun(subject, [...missingForIngress(), "buildah", "mmdebstrap"]);

describe.skipIf(isSkipped)(subject, () => {
  let passed = 0;

  beforeAll(async () => {
    internet = await IngressLab.up("mediawiki", 3, { flags: ["--lossy-disks"] });
    fleet = internet.fleet;
    await installWiki(internet);
    await separatePrimaries();
    client = new WikiClient(internet, site);
    await client.logIn();
    authors = new Authors(client);
  });
  afterAll(async () => {
    await authors?.stop();
    for (const [figure, seconds] of outages)
      console.log(
        `${figure}: median outage ${median(seconds).toFixed(1)} s, of ${seconds.map((one) => one.toFixed(1)).join(" ")}`,
      );
    if (fleet !== undefined && passed < faults.length + 2) await saveLogs();
    await internet?.down();
  });

  test("fails no request during a rolling update", async () => {
    await untilWhole();
    const containers = () =>
      ["web", "worker"].flatMap((name) => fleet.containers(name).map(({ container }) => container));
    const [before, earlierFailures] = [containers(), authors.failures.length];
    expect(before).toHaveLength(3);
    const { result: url } = defined(authors.uploads[0], "an upload");
    await using reader = Bun.spawn(
      [...internet.asClient(process.execPath, join(import.meta.dir, "steady-requests.ts"), url)],
      {
        stdin: "pipe",
        env: { PATH: process.env["PATH"], NODE_EXTRA_CA_CERTS: internet.rootFile },
      },
    );
    await applyWiki(fleet, "Second name");
    await authors.untilWritten();
    await reader.stdin.end();
    expect(await reader.stdout.json()).toMatchObject({ failures: [] });
    expect(authors.failures.slice(earlierFailures)).toEqual([]);
    expect(containers().filter((one) => !before.includes(one))).toHaveLength(3);
    expect(String(await client.download(`https://${site.host}/index.php?title=Page_1`))).toContain(
      "Second name",
    );
    passed += 1;
  });

  for (const [index, fault] of faults.entries())
    test(`serves again and keeps its data after a ${fault.kind} of ${fault.target} (fault ${index + 1})`, async () => {
      // Under load, a copy can become outdated just before the fault. Only a fault with a failover counts.
      expect((await survives(fault)) || (await survives(fault))).toBe(true);
      passed += 1;
    });

  test("has all edits and uploads after the last fault", async () => {
    await untilWhole();
    await authors.stop();
    const lost = await expectIntact(0);
    console.log(`${authors.edits.length} edits and ${authors.uploads.length} uploads were acknowledged`);
    console.log(`${lost} uploads were lost, all from the last ${unsyncedMs} ms before a fault`);
    console.log(
      `${authors.failures.length} requests failed, and the longest request took ${client.longestRequestMs} ms`,
    );
    passed += 1;
  });
});
