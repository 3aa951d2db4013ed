import { expect, test } from "bun:test";
import { existsSync, mkdtempSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { spool } from "./spooled-archive.ts";

const load = () => spool(new Blob(["x"]).stream(), "the archive");

test("a load removes the directory that a killed process left behind, and keeps one that is in use", async () => {
  const [abandoned, ofOther] = [0, Date.now() / 1_000].map((seconds) => {
    const path = join(mkdtempSync(join(tmpdir(), "muster-load-")), "archive.tar");
    writeFileSync(path, "x");
    utimesSync(path, seconds, seconds);
    return path;
  });
  await using _next = await load();
  expect([abandoned, ofOther].map((path = "") => existsSync(dirname(path)))).toEqual([false, true]);
  utimesSync(ofOther ?? "", 4e9, 4e9);
  await using _last = await load();
  expect(existsSync(dirname(ofOther ?? ""))).toBe(false);
});

test("an upload that began before the clock was corrected survives the next one", async () => {
  await using first = await load();
  utimesSync(first.path, 0, 0);
  await using _next = await load();
  expect(existsSync(first.path)).toBe(true);
});
