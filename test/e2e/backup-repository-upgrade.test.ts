/**
 * A repository and volumes without identities, through an upgrade and a downgrade to the base release. The tests
 * build on each other.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { readBackupStatus } from "../../src/client/queries/backup-status.ts";
import { defined } from "../../src/model/assert.ts";
import { formatData, type DataRef } from "../../src/model/storage/snapshot.ts";
import { canRun } from "../integration/machine-needs.ts";
import { releases } from "../releases/releases.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, mustRun } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet, registryHost, retried } from "./fleet.ts";
import { buildRelease, missingRelease } from "./release-programs.ts";
import { labOf } from "./replicated-lab.ts";
import { resticImage, s3Programs, S3Server } from "./s3-server.ts";

/** The last release whose volumes and backups have no identities. */
const writer = defined(
  releases.find(({ version }) => version === "0.4.0"),
  "the release 0.4.0",
);
const subject = `backups that ${writer.version} wrote`;
const image = `${registryHost}/restic/restic:test`;
const mounts = { db: { volume: "data" }, web: { volume: "uploads", shared: true }, lost: { volume: "data" } };
const names = Object.keys(mounts);
const isSkipped =
  missingTools().length > 0 ||
  !canRun(subject, s3Programs) ||
  ((await missingRelease(writer)) !== undefined && process.env["CI"] !== "true");

let fleet: Fleet;
let s3: S3Server;
let program: string;

const muster = (words: string, ...more: readonly string[]) =>
  mustRun([program, "-n", "shop", ...words.split(" "), ...more], fleet.environment("n1"));
const inside = async (name: string, script: string) => (await muster(`exec ${name} -- sh -c`, script)).trim();
const containersOf = (name: string) => fleet.containers(name).map(({ container }) => container);

/** Returns the IDs of the backups by their data, oldest first. */
async function listed(): Promise<Record<string, readonly string[]>> {
  const all: { id: string; of: DataRef }[] = JSON.parse(await muster("volume ls --backups --json"));
  const groups = Map.groupBy(all, ({ of }) => of.name ?? "web");
  return Object.fromEntries([...groups].map(([name, backups]) => [name, backups.map(({ id }) => id)]));
}

/** Restarts the agent with another binary, and waits until the add-on runs that binary too. */
async function install(binary: string): Promise<void> {
  const before = containersOf("backup");
  await muster("down --keep");
  await waitFor("the agent has exited", () => fleet.agentPids("n1").length === 0);
  await labOf(fleet).startAgent("n1", (program = binary));
  await waitFor("the add-on has restarted", async () => {
    const view = await fleet.inspect("n1", "shop/backup").catch(retried);
    const isNew = containersOf("backup").some((container) => !before.includes(container));
    return (isNew && "running" in view && view.running === 1) || notYet(JSON.stringify(view));
  });
}

describe.skipIf(isSkipped)(subject, () => {
  let old: Awaited<ReturnType<typeof listed>>;

  beforeAll(async () => {
    program = await buildRelease(writer);
    fleet = await Fleet.up("bold", 1, { programs: { n1: program } });
    s3 = await S3Server.start(fleet);
    await pushExampleImages(fleet, { "restic/restic:test": resticImage });
    const file = join(fleet.directory, "shop.yaml");
    const common = { image, entrypoint: ["sleep", "1000000"], stopSignal: "SIGKILL" };
    const manifests = Object.entries(mounts).map(([name, mount]) =>
      JSON.stringify({ name, ...common, mounts: [{ ...mount, target: "/data" }] }),
    );
    await Bun.write(file, manifests.join("\n---\n"));
    await muster(`apply -f ${file} --wait`);
    for (const name of names) await inside(name, "echo first > /data/file");
    await muster(`add backup keep=2 restic-image=${image} ${s3.parameters.join(" ")}`);
    await waitFor("the first backups", async () => {
      const status = await readBackupStatus(fleet.client("n1"), { namespace: "shop", name: "backup" });
      const saved = status?.data.filter(({ last }) => last).map(({ of }) => formatData(of));
      return saved?.length === names.length || notYet(JSON.stringify(status));
    });
    for (const name of names) await inside(name, "echo second > /data/file");
    await muster("volume backup");
    old = await listed();
    expect(names.map((name) => old[name]?.length)).toEqual([2, 2, 2]);
    await inside("lost", "rm /data/file");
  });
  afterAll(async () => {
    await s3?.stop();
    await fleet?.down();
  });

  test("are listed after the upgrade, which gives the volumes identities without a restart", async () => {
    const containers = names.flatMap(containersOf);
    await install(binaryPath);
    expect(await listed()).toEqual(old);
    const identities = (await muster("volume ls --json")).matchAll(/"identity": "(adopted-)?\w{16}"/g);
    expect([...identities].map(([, prefix = "new"]) => prefix).toSorted()).toEqual([
      "adopted-",
      "adopted-",
      "new",
    ]);
    expect(names.flatMap(containersOf)).toEqual(containers);
  });

  test("expire as before, except those of a volume that was empty at the upgrade", async () => {
    for (const name of names) await inside(name, "echo third > /data/file");
    await muster("volume backup");
    const now = await listed();
    for (const name of ["db", "web"]) expect(now[name]).toEqual([old[name]?.[1], expect.any(String)]);
    expect(now["lost"]).toEqual([...(old["lost"] ?? []), expect.any(String)]);
  });

  test("restore by their ID, and latest asks which data is meant", async () => {
    await expect(muster("volume restore lost --backup latest")).rejects.toThrow(
      old["lost"]?.[1]?.slice(0, 8),
    );
    await muster(`volume restore lost --backup ${old["lost"]?.[1]}`);
    expect(await inside("lost", "cat /data/file")).toBe("second");
  });

  test("a new backup restores after a downgrade, and that data starts after the next upgrade", async () => {
    await install(await buildRelease());
    await inside("db", "echo fourth > /data/file");
    await muster("volume restore db --backup latest");
    await install(binaryPath);
    await muster("restart db --wait");
    expect(await inside("db", "cat /data/file")).toBe("third");
    await muster("volume backup db");
  });
});
