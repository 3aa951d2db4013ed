/**
 * Tests that the current build opens a release's stored data: the release's machines are powered on with
 * current agents.
 */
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
    test(`a fleet of ${release.version} keeps all its data, and can be changed`, async () => {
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
      // The Raft logs report replicas as ready before their nodes have restarted them.
      await waitFor("the fleet is back in its earlier state", async () => {
        try {
          expect(await lab.state(release)).toMatchObject(stored);
          return true;
        } catch (error) {
          return notYet(String(error));
        }
      });
      // A plan with changes would exit with code 5.
      await lab.on("n1", "plan", "-f", fileOf(release, "fleet.yaml"));
      await lab.on("n3", "scale", "web", "4", "--wait");
    });
});
