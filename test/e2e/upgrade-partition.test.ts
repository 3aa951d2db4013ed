/** Partitions of a fleet that has agents of the base release and of this version. The majority's changes stay. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { buildRelease, missingRelease } from "./release-programs.ts";

const missing = [missingTools(), (await missingRelease()) ?? []].flat();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const fleets = [["n3"], ...(isLong ? [["n2", "n3"]] : [])].map((machines) => [machines.join(" and ")]);

describe.skipIf(missing.length > 0 && process.env["CI"] !== "true").each(fleets)(
  "with the base release on %s",
  (outdated) => {
    let fleet: Fleet;
    let fence = 0;
    beforeAll(async () => {
      const release = await buildRelease();
      const programs = Object.fromEntries(outdated.split(" and ").map((machine) => [machine, release]));
      // The base release joins only a fleet that still has such a machine.
      fleet = await Fleet.up("uppt", 3, { programs: { n1: release, ...programs } });
      await fleet.lab("kill-agent", "n1");
      await fleet.lab("start-agent", "n1", "--program", binaryPath);
      await fleet.untilAllAlive();
      await declare("n1", "first");
      await lock("n1");
    });
    afterAll(async () => fleet?.down());

    /** Repeats a command until it succeeds, as during an election. */
    const retry = (machine: string, input: string, ...words: readonly string[]): Promise<string> =>
      waitFor(`${words.join(" ")} succeeds on ${machine}`, async () => {
        const { code, out, errors } = await fleet.withInput(machine, input, ...words);
        return code === 0 ? out : notYet(errors);
      });

    function declare(machine: string, side: string): Promise<string> {
      const manifest = { name: "web", image: fleet.image, env: { SIDE: side }, update: { watch: "0s" } };
      return retry(machine, JSON.stringify(manifest), "apply", "-f", "-");
    }

    async function lock(machine: string): Promise<void> {
      const next = await retry(
        machine,
        "",
        "lock",
        "notes/turn",
        "--",
        "sh",
        "-c",
        "echo $MUSTER_LOCK_FENCE",
      );
      expect(Number(next)).toBeGreaterThan(fence);
      fence = Number(next);
    }

    test.each([
      ["of the base release", "n3", "n1"],
      ["of this version", "n1", "n2"],
    ])("the majority's changes stay when a machine %s is cut off", async (_version, alone, other) => {
      for (const machine of fleet.machines)
        await waitFor(`web and the store have three voters on ${machine}`, async () => {
          const stores = await fleet.json<readonly { voters: readonly string[] }[]>(machine, "store", "ls");
          const groups = [await fleet.inspect(machine, "web"), ...stores];
          return groups.every(({ voters }) => voters?.length === 3) || notYet(JSON.stringify(groups));
        });
      await fleet.lab("cut", alone);
      await fleet.untilDead(alone, other);
      const value = `without ${alone}`;
      if (alone === "n3") await declare(alone, `only ${alone}`);
      else expect((await fleet.on(alone, "scale", "web", "2")).errors).toContain("--lost-are-off");
      await declare(other, value);
      await retry(other, "", "store", "set", "notes", "side", value);
      await lock(other);
      expect((await fleet.on(alone, "store", "set", "notes", "alone", "x")).code).not.toBe(0);

      await fleet.lab("heal");
      await fleet.untilAllAlive();
      for (const machine of fleet.machines) {
        await waitFor(`${machine} has the majority's spec`, async () => {
          const { spec, voters } = await fleet.inspect(machine, "web");
          const side = spec.template.containers[0]?.env["SIDE"];
          return (side === value && voters?.length === 3) || notYet(`${side}, ${voters?.length} voters`);
        });
        expect(await retry(machine, "", "store", "get", "notes", "side")).toBe(value);
      }
      await waitFor("the events have only the base release's change as a conflict", async () => {
        const conflicts = (await fleet.text(other, "events", "web")).match(/ {2}conflict {2}.*/g) ?? [];
        return conflicts.length === 1 || notYet(conflicts.join("\n"));
      });
      await fleet.untilExactly(other, "web", 1);
      await lock(alone);
      const logs = (await fleet.status()).map(({ log }) => readFileSync(log, "utf8"));
      expect(logs.join("")).not.toContain("message rejected");
    });
  },
);
