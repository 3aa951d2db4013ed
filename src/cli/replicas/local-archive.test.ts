import { afterEach, beforeEach, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { archiveOf, chunksOf, entry } from "../../../test/tar-entries.ts";
import { unpackLocal } from "./local-archive.ts";
import { inDirectory, pinDirectory, resolveTarget } from "./safe-path.ts";

let [top, target, outside] = ["", "", ""];
beforeEach(() => {
  top = fs.mkdtempSync(join(tmpdir(), "muster-local-archive-"));
  [target, outside] = [join(top, "target"), join(top, "outside")];
  for (const path of [target, outside]) fs.mkdirSync(path);
});
afterEach(() => fs.rmSync(top, { recursive: true }));

function replaceTargetWithLink(): void {
  fs.renameSync(target, join(top, "moved"));
  fs.symlinkSync(outside, target);
}

test("a directory that became a symlink is not entered", () => {
  const directory = pinDirectory(target);
  replaceTargetWithLink();
  expect(() => inDirectory(directory, () => fs.writeFileSync("new", ""))).toThrow(
    "was replaced during the copy",
  );
  expect(fs.readdirSync(outside)).toEqual([]);
});

test("writes stay in a directory that becomes a symlink after it was entered, also in a child process", () => {
  const before = process.cwd();
  inDirectory(pinDirectory(target), () => {
    replaceTargetWithLink();
    fs.writeFileSync("own", "");
    Bun.spawnSync(["touch", "child"], { cwd: "." });
  });
  expect(fs.readdirSync(join(top, "moved")).toSorted()).toEqual(["child", "own"]);
  expect([fs.readdirSync(outside), process.cwd()]).toEqual([[], before]);
});

/** Another user changes the target when the temporary directory exists, and tar has not started yet. */
test.each<[string, (staging: string) => void]>([
  [
    "its temporary directory",
    (staging) => {
      fs.renameSync(join(target, staging), join(top, "moved"));
      fs.symlinkSync(join(outside, staging), join(target, staging));
    },
  ],
  ["the target", replaceTargetWithLink],
])("a copy neither writes nor moves a file through a symlink that replaces %s", async (_, replace) => {
  const copy = unpackLocal(chunksOf(archiveOf(entry("file"))), target, { isContents: false });
  const [staging = ""] = fs.readdirSync(target);
  const other = join(outside, staging, "file");
  fs.mkdirSync(join(outside, staging));
  fs.writeFileSync(other, "another user's file");
  replace(staging);
  await Promise.allSettled([copy]);
  expect(fs.readFileSync(other, "utf8")).toBe("another user's file");
  if (replace === replaceTargetWithLink) expect(fs.readdirSync(join(top, "moved"))).toEqual([]);
});

test("a copy merges into directories whose names are not UTF-8", async () => {
  for (const name of ["one", "two"]) {
    const archive = archiveOf(entry(`d/caf\xe9/sub/${name}`), entry(`d/caf\xe9/${name}`), entry(`d/${name}`));
    await unpackLocal(chunksOf(archive), target, { isContents: false });
  }
  const namesIn = (path: string) => fs.readdirSync(Buffer.from(`${target}/${path}`, "latin1")).toSorted();
  expect([namesIn("d/caf\xe9"), namesIn("d/caf\xe9/sub")]).toEqual([
    ["one", "sub", "two"],
    ["one", "two"],
  ]);
});

test.if(fs.lstatSync("/bin").isSymbolicLink())(
  "a target that is a link in / is followed, and another link is not",
  () => {
    replaceTargetWithLink();
    expect(["/bin", "/usr", target].map(resolveTarget)).toEqual(["/bin/", "/usr", target]);
  },
);
