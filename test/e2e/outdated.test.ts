/**
 * Tests of upgrading a fleet from the outdated release, through the base release, to the current build. The
 * outdated binary is slow to build, so only the long run does this. sim/fleet/upgrade.test.ts tests the rules.
 */
import { afterAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { deployment } from "../../src/applying/testing/kubernetes-files.ts";
import { defined } from "../../src/model/assert.ts";
import { baseRelease, outdatedRelease } from "../releases/releases.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, mustRun, run } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { buildRelease } from "./release-programs.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);
const isSkipped = !isLong || missing.length > 0;

let fleet: Fleet | undefined;
afterAll(async () => fleet?.down());

test.skipIf(isSkipped)(
  `a machine of ${outdatedRelease.version} is outdated until it is upgraded`,
  async () => {
    const old = await buildRelease(outdatedRelease);
    const lab = await Fleet.up("outd", 2, {
      programs: { n1: await buildRelease(), n2: old },
      productionTimers: true,
    });
    try {
      for (const machine of lab.machines) {
        await lab.lab("kill-agent", machine);
        await lab.lab("start-agent", machine, "--program", binaryPath);
        if (machine !== "n1") continue;
        await waitFor("n2 is listed as outdated", async () => {
          const listed = await lab.text("n1", "nodes");
          return /^n2 .*outdated/m.test(listed) || notYet(listed);
        });
        const { log } = defined((await lab.status())[1], "n2");
        await waitFor("the log of n2 says to upgrade", () =>
          readFileSync(log, "utf8").includes(`upgrade it to ${baseRelease.version}`),
        );
      }
      await lab.untilAllAlive();
      expect(await lab.text("n1", "nodes")).not.toContain("outdated");
    } finally {
      await lab.down();
    }
  },
);

test.skipIf(isSkipped).each(["fleet", "joining machine"])(
  `a join says to upgrade to ${baseRelease.version} if the %s has ${outdatedRelease.version}`,
  async (side) => {
    const old = await buildRelease(outdatedRelease);
    const [member, joiner] = side === "fleet" ? ([old, binaryPath] as const) : ([binaryPath, old] as const);
    const lab = await Fleet.up("outd", 2, { programs: { n1: member }, empty: ["n2"] });
    try {
      const { token } = await lab.client("n1").invite(600_000);
      const output = await lab
        .lab("exec", "n2", "--", joiner, "up", "--detach", "--invite", token)
        .catch(String);
      const advice = `upgrade it to ${baseRelease.version}`;
      // An outdated member admits any newer machine, which learns the fleet's release only afterwards.
      expect(output).toContain(side === "fleet" ? "is ready" : advice);
      if (side === "fleet")
        await waitFor("the new machine says to upgrade the fleet", async () => {
          const { out, errors } = await lab.on("n2", "nodes");
          return errors.includes(advice) || notYet(out + errors);
        });
    } finally {
      await lab.down();
    }
  },
);

test.skipIf(isSkipped)(
  `a fleet of ${outdatedRelease.version} is upgraded through ${baseRelease.version}, and its containers keep running`,
  async () => {
    const old = await buildRelease(outdatedRelease);
    const programs = { n1: old, n2: old, n3: old };
    const lab = (fleet = await Fleet.up("outd", 3, { programs, productionTimers: true }));
    for (const flags of ["--name web -r 3", "--name db -v data:/data"])
      await mustRun([old, "run", lab.image, "--wait", ...flags.split(" ")], lab.environment("n1"));
    await mustRun([old, "exec", "db", "--", "sh", "-c", "echo kept >/data/word"], lab.environment("n1"));
    const containers = () => [...lab.containers("web"), ...lab.containers("db")];
    const before = containers();

    // This PATH has no ssh, which a refused command does not need.
    const environment = { ...lab.environment("n1"), PATH: lab.directory };
    for (const line of ["nodes", "node upgrade n1", "node add n1", "apply -f -", "volume export db -"]) {
      const { code, errors } = await run(
        [binaryPath, ...line.split(" ")],
        environment,
        deployment("new", "", 0),
      );
      expect(errors, line).toContain(`first upgrade all machines to ${baseRelease.version}`);
      expect(code, line).toBe(line === "nodes" ? 0 : 1);
    }

    for (const program of [await buildRelease(), binaryPath])
      for (const machine of lab.machines) {
        await mustRun([program, "down", "--keep"], lab.environment(machine));
        await waitFor(`the agent of ${machine} has exited`, () => lab.agentPids(machine).length === 0);
        await lab.lab("start-agent", machine, "--program", program);
        await lab.untilAllAlive();
      }

    expect(containers()).toEqual(before);
    await waitFor("db has its data", async () => {
      const { out, errors } = await lab.on("n2", "exec", "db", "--", "cat", "/data/word");
      return out === "kept\n" || notYet(out + errors);
    });
    await mustRun([old, "scale", "web", "4", "--wait"], lab.environment("n3"));
    const logs = (await lab.status()).map(({ log }) => readFileSync(log, "utf8"));
    expect(logs.join("")).not.toContain("message rejected");
  },
);
