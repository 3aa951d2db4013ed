import { afterEach, beforeEach, expect, test } from "bun:test";
import {
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { withPathInside } from "./safe-open.ts";

let here = "";
beforeEach(() => {
  here = mkdtempSync(join(tmpdir(), "muster-place-"));
  for (const name of ["shared", "machine"]) mkdirSync(join(here, name));
});
afterEach(() => rmSync(here, { recursive: true }));

test("missing directories and files are created once and then reused", () => {
  const shared = join(here, "shared");
  for (let round = 0; round < 2; round += 1) {
    withPathInside(shared, { path: "a/b", isDirectory: true }, (place) =>
      writeFileSync(`${place}/round`, `${round}`),
    );
    withPathInside(shared, { path: "a/c/file", isDirectory: false }, () => {});
  }
  expect(readFileSync(join(shared, "a/b/round"), "utf8")).toBe("1");
  expect(readFileSync(join(shared, "a/c/file"), "utf8")).toBe("");
});

test("swapping a directory for a symlink does not redirect an open path", () => {
  const shared = join(here, "shared");
  withPathInside(shared, { path: "way/made", isDirectory: true }, (place) => {
    renameSync(join(shared, "way"), join(shared, "aside"));
    symlinkSync(join(here, "machine"), join(shared, "way"));
    writeFileSync(`${place}/x`, "");
  });
  expect(readdirSync(join(shared, "aside/made"))).toEqual(["x"]);
  expect(readdirSync(join(here, "machine"))).toEqual([]);
});

test("symlinks and entries of the wrong type are refused", () => {
  const shared = join(here, "shared");
  symlinkSync("../machine", join(shared, "link"));
  writeFileSync(join(shared, "file"), "");
  const tryAt = (path: string, isDirectory: boolean) => () =>
    withPathInside(shared, { path, isDirectory }, () => {});
  for (const path of ["link", "link/deeper"]) expect(tryAt(path, true)).toThrow("link is a link");
  expect(tryAt("file/deeper", true)).toThrow("file is not a directory");
  expect(tryAt("file", true)).toThrow("file is not a directory");
  expect(readdirSync(join(here, "machine"))).toEqual([]);
});
