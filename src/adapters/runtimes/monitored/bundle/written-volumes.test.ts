import { expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { writtenVolumes } from "./written-volumes.ts";

test("a file counts as written if its volume was populated under a clock that was a day ahead", async () => {
  const root = mkdtempSync(join(tmpdir(), "muster-written-"));
  const [config, volumes] = [join(root, "config.json"), join(root, "volumes")];
  const source = join(volumes, "0");
  const whenPopulatedIn = (seconds: number): Promise<readonly string[]> => {
    utimesSync(volumes, 0, Date.now() / 1_000 + seconds);
    return writtenVolumes(config, volumes);
  };
  try {
    mkdirSync(source, { recursive: true });
    writeFileSync(config, JSON.stringify({ mounts: [{ destination: "/data", source }] }));
    writeFileSync(join(source, "file"), "x");
    expect(await whenPopulatedIn(1)).toEqual([]);
    expect(await whenPopulatedIn(86_400)).toEqual(["/data"]);
  } finally {
    rmSync(root, { recursive: true });
  }
});
