import { expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { diskUsage } from "./disk-usage.ts";

test("reports the size of each directory, and omits a missing directory", async () => {
  const root = mkdtempSync(join(tmpdir(), "muster-usage-"));
  try {
    const [full, empty, gone] = [join(root, "a full one"), join(root, "empty"), join(root, "gone")];
    mkdirSync(full);
    mkdirSync(empty);
    writeFileSync(join(full, "file"), Buffer.alloc(1_000_000, 1));
    const used = await diskUsage([full, empty, gone], 10_000);
    expect([...used.keys()]).toEqual([full, empty]);
    expect(used.get(full)).toBeGreaterThanOrEqual(1_000_000);
    expect(used.get(empty)).toBeLessThan(100_000);
  } finally {
    rmSync(root, { recursive: true });
  }
});
