import { afterEach, beforeEach, expect, test } from "bun:test";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { changeGroups, pendingGroupChanges } from "./ownership.ts";

/** Only root can give a file to another group. */
const group = process.getgid?.() || 1001;
let root: string;
const at = (path: string) => join(root, path);
const modeOf = (path: string | Buffer) => (statSync(path).mode & 0o7777).toString(8);

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "muster-ownership-"));
  mkdirSync(at("volume/db"), { recursive: true, mode: 0o700 });
  writeFileSync(at("volume/db/rows"), "", { mode: 0o600 });
});
afterEach(() => rmSync(root, { recursive: true }));

function start(instance: string, trustsRoot = false): void {
  const ownership = { group, trustsRoot, markers: at(instance) };
  mkdirSync(ownership.markers, { recursive: true });
  changeGroups(
    pendingGroupChanges([
      { kind: "bind", source: at("volume"), target: "/data", readOnly: false, ownership },
    ]),
  );
}

test("the group can write to every file, whatever its name, and no link is followed", () => {
  const latin1 = Buffer.concat([Buffer.from(at("volume/caf")), Buffer.of(0xe9)]);
  for (const path of [latin1, at("outside")]) writeFileSync(path, "", { mode: 0o400 });
  symlinkSync(at("outside"), at("volume/file-link"));
  symlinkSync(root, at("volume/directory-link"));
  start("first");
  expect([at("volume"), at("volume/db"), at("volume/db/rows"), latin1].map(modeOf)).toEqual([
    "2770",
    "2770",
    "660",
    "660",
  ]);
  expect(statSync(at("volume/db/rows"))).toMatchObject({ gid: group, uid: process.getuid?.() });
  expect([at("outside"), root].map(modeOf)).toEqual(["400", "700"]);
});

test("a narrowed mode lasts until a new instance starts that does not trust the root directory", () => {
  start("first", true);
  chmodSync(at("volume/db/rows"), 0o600);
  start("first");
  start("second", true);
  expect(modeOf(at("volume/db/rows"))).toBe("600");
  start("third");
  expect(modeOf(at("volume/db/rows"))).toBe("660");
});
