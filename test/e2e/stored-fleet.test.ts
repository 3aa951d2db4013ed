/** What a release has stored opens in today's program: its machines get their power back with today's agents. */
import { describe, expect, test } from "bun:test";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { Lab, machines } from "../releases/lab.ts";
import { fileOf, releases } from "../releases/releases.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, buildIfOld, missingTools, mustRun } from "./binary.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

describe.skipIf(missing.length > 0)("stored fleets", () => {
  for (const release of releases)
    test(`that of ${release.version} has all that it had, and can be changed`, async () => {
      await buildIfOld();
      await using lab = await Lab.up(binaryPath);
      await lab.powerOff();
      for (const machine of machines) await rm(join(lab.directory, machine), { recursive: true });
      await mustRun([
        "tar",
        "-C",
        lab.directory,
        "--xattrs",
        "--xattrs-include=*",
        "-xzf",
        fileOf(release, "fleet.tar.gz"),
      ]);
      await lab.powerOn();

      const stored: object = await Bun.file(fileOf(release, "fleet.json")).json();
      // Logs say that replicas are ready before their nodes have started them again.
      await waitFor("the fleet is as it was", async () => {
        try {
          expect(await lab.picture(release)).toMatchObject(stored);
          return true;
        } catch (error) {
          return notYet(String(error));
        }
      });
      // A plan with changes ends with exit code 5.
      await lab.on("n1", "plan", "-f", fileOf(release, "fleet.yaml"));
      await lab.on("n3", "scale", "web", "4", "--wait");
    });
});
