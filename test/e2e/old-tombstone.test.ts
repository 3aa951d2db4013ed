/** A machine of the base release returns to an upgraded fleet. sim/fleet/reused-names.test.ts tests the rules. */
import { Database } from "bun:sqlite";
import { afterAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { storeIdOf } from "../../src/node/stores/store-route.ts";
import { baseRelease } from "../releases/releases.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, mustRun } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { buildRelease, missingRelease } from "./release-programs.ts";

const missing = [missingTools(), (await missingRelease()) ?? []].flat();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

let fleet: Fleet | undefined;
afterAll(async () => fleet?.down());

/** Removes the cohorts and records of `web` and `notes`, as the base release does a day after their deletion. */
function expireTombstones(dataDirectory: string): void {
  using database = new Database(join(dataDirectory, "muster.db"));
  const ids = [deploymentIdOf("default", "web"), storeIdOf({ namespace: "default", name: "notes" })];
  for (const id of ids) {
    database.run("DELETE FROM records WHERE kind IN ('snapshots', 'hard-states') AND key LIKE ?", [`${id}%`]);
    database.run("DELETE FROM log WHERE cohort LIKE ?", [`${id}%`]);
  }
  const patterns = [...ids.map((id) => `charter:${id}`), "index:%:web", "index:%:notes"];
  for (const pattern of patterns)
    expect(
      database.run("DELETE FROM records WHERE kind = 'directory' AND key LIKE ?", [pattern]).changes,
    ).toBe(1);
}

test.skipIf(missing.length > 0 && process.env["CI"] !== "true")(
  `a machine of ${baseRelease.version} that returns with old tombstones deletes nothing, and revives nothing`,
  async () => {
    const old = await buildRelease();
    const lab = (fleet = await Fleet.up("tomb", 3, { programs: { n1: old, n2: old, n3: old } }));
    const before = (line: string) => mustRun([old, ...line.split(" ")], lab.environment("n1"));
    const now = (line: string, machine = "n1") => lab.text(machine, ...line.split(" "));
    await before(`run ${lab.image} --name gone -r 3 --wait`);
    // The second round leaves tombstones in epoch 2, which outrank any first creation.
    for (let round = 0; round < 2; round++) {
      await before(`run ${lab.image} --name web --wait`);
      await before("store set notes colour red");
      await before("delete web --wait");
      await before("store delete notes --yes");
    }
    await lab.untilExactly("n3", "gone", 3);
    await lab.lab("kill", "n3");
    await before("delete gone");
    await waitFor("gone has stopped", () => lab.containers("gone").length === 0);

    const upgraded = ["n1", "n2"];
    for (const machine of upgraded) await lab.lab("kill-agent", machine);
    for (const machine of upgraded) expireTombstones(lab.dataDirectory(machine));
    for (const machine of upgraded) await lab.lab("start-agent", machine, "--program", binaryPath);
    await waitFor("the store is created again", async () => {
      const { code, errors } = await lab.on("n1", "store", "set", "notes", "colour", "blue");
      return code === 0 || notYet(errors);
    });
    await now(`run ${lab.image} --name web --wait`);
    const containers = lab.containers("web");
    expect((await lab.inspect("n1", "web")).epoch).toBe(1);

    await lab.lab("start", "n3");
    await lab.untilAllAlive();
    await waitFor("n3 has the new deployment and store, and lacks the deleted deployment", async () => {
      const [listed, value] = [await now("ps", "n3"), await now("store get notes colour", "n3")];
      const { epoch } = await lab.inspect("n3", "web");
      const isSettled = epoch > 2 && /\bweb .* ok/.test(listed) && !listed.includes("gone");
      return (isSettled && value === "blue" && lab.containers("gone").length === 0) || notYet(listed + value);
    });
    expect((await lab.nodes("n1")).map(({ protocol }) => protocol).toSorted()).toEqual([5, 6, 6]);
    expect(lab.containers("web").map(({ container }) => container)).toEqual(
      containers.map(({ container }) => container),
    );
    const logs = (await lab.status()).map(({ log }) => readFileSync(log, "utf8"));
    expect(logs.join("")).not.toContain("message rejected");
  },
);
