import { expect, test } from "bun:test";
import { mkdtempSync, readdirSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { canRun } from "../integration/machine-needs.ts";
import { localMachine } from "./local-copier-machine.ts";
import { runVolumeCopierSuite } from "./volume-copier-suite.ts";

if (canRun("volume copier child processes", [])) runVolumeCopierSuite("local", () => localMachine());

test("a partial owner file from an earlier agent run is removed, and a recent one is kept", async () => {
  const top = mkdtempSync(join(tmpdir(), "muster-copier-"));
  const machine = localMachine(top);
  try {
    const owner = { deployment: "a".repeat(32), namespace: "shop", name: "db" };
    await machine.write({ owner, volume: "data" }, {});
    const parent = join(top, "volumes", owner.deployment);
    for (const name of [".deployment.old.part", ".deployment.new.part"])
      writeFileSync(join(parent, name), "{");
    for (const name of [".deployment.old.part", ".deployment"]) utimesSync(join(parent, name), 1, 1);
    await machine.copier.removeLeftovers();
    expect(readdirSync(parent).toSorted()).toEqual([".deployment", ".deployment.new.part", "data"]);
  } finally {
    await machine.dispose();
  }
});
