import { expect, test } from "bun:test";
import { existsSync, utimesSync } from "node:fs";
import { dirname } from "node:path";
import { spool } from "./spooled-archive.ts";

test("a load removes the directory that a killed process left behind, and keeps one that is in use", async () => {
  const load = () => spool(new Blob(["x"]).stream(), "the archive");
  await using abandoned = await load();
  await using inUse = await load();
  utimesSync(abandoned.path, 0, 0);
  await using next = await load();
  expect([abandoned, inUse, next].map(({ path }) => existsSync(dirname(path)))).toEqual([false, true, true]);
});
