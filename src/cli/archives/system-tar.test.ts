import { afterEach, beforeEach, describe, expect, spyOn, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gnuTar, systemTars, useTar } from "../../../test/system-tars.ts";
import { archiveOf, chunksOf, directory, entry, symlink } from "../../../test/tar-entries.ts";
import { programOutput } from "../../linux/run-program.ts";
import * as entryNames from "./entry-names.ts";
import { packWithTar, unpackWithTar } from "./system-tar.ts";

let [top, source, target] = ["", "", ""];
beforeEach(() => {
  top = fs.mkdtempSync(join(tmpdir(), "muster-system-tar-"));
  [source, target] = [join(top, "source"), join(top, "target")];
  for (const path of [source, target]) fs.mkdirSync(path);
});
afterEach(() => fs.rmSync(top, { recursive: true }));

const shell = (path: string, script: string) => programOutput(["sh", "-ec", `cd "$0"; ${script}`, path]);

describe.each(systemTars)("%s", (tar) => {
  useTar(tar);

  test.each(["files", "volume"] as const)(
    "keeps the bytes of all names in an archive of %s",
    async (content) => {
      const long = "é".repeat(100);
      const names = ["._a", "a", "A", "caf\u00e9", "cafe\u0301", "@types", "-C", "a b\\n", long];
      for (const name of names) fs.writeFileSync(join(source, name), name);
      await shell(source, `echo x > "$(printf 'caf\\351')"; ln -s ${long} link; ln a same; truncate -s 9M é`);
      using _socket = Bun.listen({ unix: join(source, "socket"), socket: { data() {} } });
      await unpackWithTar(packWithTar(source, ".", content), target, content);
      const listing =
        "find . ! -type s -printf '%p %y %n %l\\n' | LC_ALL=C sort | od -c; cat ./* ._a 2>/dev/null | cksum";
      expect(await shell(target, listing)).toBe(await shell(source, listing));
    },
  );

  test.each(["@types", "-Cdir", "--help", "a\\nb"])("packs the file %s", async (name) => {
    fs.writeFileSync(join(source, name), "text");
    await unpackWithTar(packWithTar(source, name, "files"), target, "files");
    expect(fs.readFileSync(join(target, name), "utf8")).toBe("text");
  });

  test.each(["files", "volume"] as const)("fails if an archive of %s lacks a file", async (content) => {
    await expect(Array.fromAsync(packWithTar(source, "absent", content))).rejects.toThrow("absent");
  });

  test.each([
    ["A and a", [entry("A"), entry("a")]],
    ["caf\u00e9 and cafe\u0301", [entry("caf\xc3\xa9"), entry("cafe\xcc\x81")]],
    ["d/A and d/a", [directory("d"), symlink("d/A", "."), entry("d/a/x")]],
  ])("refuses %s on a file system like that of macOS", async (names, entries) => {
    const fold = entryNames.foldOf({ ignoresCase: true, normalizes: true });
    using _folding = spyOn(entryNames, "foldingIn").mockReturnValue(fold);
    await expect(unpackWithTar(chunksOf(archiveOf(...entries)), target, "files")).rejects.toThrow(
      `this file system takes ${names} for the same name`,
    );
    await unpackWithTar(chunksOf(archiveOf(entry("one/x"), entry("one/y"), entry("two/X"))), source, "files");
    expect(fs.readdirSync(source, { recursive: true })).toHaveLength(5);
  });
});

test("an archive of a volume omits the extended attributes of macOS", async () => {
  const attributes = new Map(["com.apple.provenance", "user.kept"].map((name) => [name, Buffer.from("x")]));
  // Linux cannot store such an attribute, so a script stands in for the bsdtar of a Mac.
  fs.writeFileSync(join(top, "archive"), archiveOf(entry("a", "text", { attributes })));
  const script = `#!/bin/sh\nif [ "$1" = --version ]; then echo bsdtar 3.5.3; else cat ${top}/archive; fi`;
  fs.writeFileSync(join(top, "mac-tar"), script, { mode: 0o755 });
  using _which = spyOn(Bun, "which").mockReturnValueOnce(join(top, "mac-tar"));
  const archive = Buffer.concat(await Array.fromAsync(packWithTar(source, ".", "volume")));
  const listed = Bun.spawnSync([gnuTar, "-tvvf", "-", "--xattrs", "--xattrs-include=*"], { stdin: archive });
  expect(listed.stdout.toString().match(/(?<=x: 1 ).*/g)).toEqual(["user.kept"]);
});
