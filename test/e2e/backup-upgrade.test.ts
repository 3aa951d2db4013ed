/** Restores volumes that the base release wrote, from S3 into a new fleet. Only the long run has this test. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { version } from "../../package.json";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { binaryPath, mustRun } from "./binary.ts";
import { databaseImage } from "./database-image.ts";
import { Disaster, newMachines, oldMachines } from "./disaster.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet } from "./fleet.ts";
import { buildRelease } from "./release-programs.ts";
import { canReplicate, labOf, untilCurrent } from "./replicated-lab.ts";
import { s3Programs } from "./s3-server.ts";

const mount = { volume: "data", target: "/data" };
const deployments = {
  db: { mounts: [mount] },
  shared: { mounts: [{ ...mount, volume: "common", shared: true }] },
  replicated: { mounts: [mount], copies: 2, storage: "192Mi" },
};
const names = Object.keys(deployments);
let fleet: Fleet;
let disaster: Disaster;

async function exec(machine: string, name: string, ...words: readonly string[]): Promise<string> {
  return (await fleet.text(machine, "exec", `shop/${name}`, "--", ...words)).trim();
}

async function expectRows(machine: string, name: string): Promise<void> {
  const query = `SELECT count(*) FROM written WHERE text = '${name}' || number`;
  expect(await exec(machine, name, "postgresql-sql", "-c", query)).toBe("10000");
  expect(await exec(machine, name, "postgresql-check")).toBe("ok");
  expect(await exec(machine, name, "stat", "-c", "%U %a", "/data")).toBe("postgres 750");
}

async function upgrade(machine: string): Promise<void> {
  await fleet.text(machine, "down", "--keep");
  await waitFor(`the agent of ${machine} has exited`, () => fleet.agentPids(machine).length === 0);
  await labOf(fleet).startAgent(machine, binaryPath);
  await fleet.untilVersion(machine, version, oldMachines);
  await untilCurrent(fleet, "shop/replicated");
}

const subject = "databases that the base release wrote";

describe.skipIf(!isLong || !canReplicate(subject) || !canRun(subject, s3Programs))(subject, () => {
  beforeAll(async () => {
    const release = await buildRelease();
    const programs = Object.fromEntries(oldMachines.map((machine) => [machine, release]));
    fleet = await Fleet.up("bupg", 6, { programs, empty: newMachines });
    disaster = await Disaster.prepare(fleet, "shop");
    await pushExampleImages(fleet, { "library/databases:1": databaseImage(["postgresql"]) });
    const common = {
      namespace: "shop",
      image: "databases:1",
      command: ["postgresql-serve"],
      probes: { readiness: { exec: ["postgresql-sql", "-c", "SELECT"], period: "1s" } },
    };
    const file = join(fleet.directory, "shop.yaml");
    const manifests = Object.entries(deployments).map(([name, fields]) =>
      JSON.stringify({ name, ...common, ...fields }),
    );
    await Bun.write(file, manifests.join("\n---\n"));
    await mustRun([release, "apply", "-f", file, "--wait", "--timeout=5m"], fleet.environment("n1"));
    for (const name of names) {
      const rows = `SELECT number, '${name}' || number AS text FROM generate_series(1, 10000) number`;
      await exec("n1", name, "postgresql-sql", "-c", `CREATE TABLE written AS ${rows}`);
      await exec("n1", name, "chmod", "750", "/data");
    }
    for (const machine of oldMachines) await upgrade(machine);
    await fleet.text("n1", "apply", "-f", file, "--wait", "--timeout=5m");
  });
  afterAll(async () => {
    await disaster?.s3.stop();
    await fleet?.down();
  });

  test("wait in a restored fleet, and return from S3 with all their rows", async () => {
    await disaster.follow("n1", "add backup");
    await disaster.writeFleetFile();
    await disaster.destroyMachines();
    await disaster.restoreFleet();
    expect(names.flatMap((name) => fleet.containers(name))).toEqual([]);
    await disaster.follow("n4", "restore --all");
    for (const name of names) await expectRows("n4", name);
    await untilCurrent(fleet, "shop/replicated");
  });

  test("regain a dropped table from the backup, and keep it through the guide's snapshot commands", async () => {
    await exec("n4", "db", "postgresql-sql", "-c", "DROP TABLE written");
    await disaster.follow("n4", "ls --backups");
    await disaster.follow("n4", "volume snapshot");
    await expectRows("n4", "db");
  });
});
