/** Tests the archives of volumes with real files, the real child process, and the system's tar. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import {
  lstatSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  closeSync,
  readdirSync,
  readFileSync,
  rmSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CheckedArchive } from "../../src/cli/volumes/archives/checked-archive.ts";
import { unpackInto } from "../../src/cli/volumes/archives/export-archive.ts";
import { folderSource } from "../../src/cli/volumes/archives/sources.ts";
import { FileSyscalls } from "../../src/linux/file-syscalls.ts";
import { programOutput } from "../../src/linux/run-program.ts";
import { sparseMap } from "../../src/linux/tar-sparse.ts";
import type { SnapshotStore } from "../../src/ports/snapshot-store.ts";
import { canRun } from "../integration/machine-needs.ts";
import { systemTars, useTar } from "../system-tars.ts";
import { archiveOf, chunksOf, directory, entry, hardLink, symlink } from "../tar-entries.ts";
import { localMachine, type LocalMachine } from "./local-copier-machine.ts";
import { control, first, recordOf } from "./snapshot-store-suite.ts";

const tree = `
mkdir -p sub/deep empty; echo rows > sub/rows; ln sub/rows link; ln -s /etc/passwd out; ln -s sub relative
echo x > "$(printf 'caf\\351\\n')"; echo x > "sub/deep/$(printf 'é%.0s' $(seq 120))"; echo x > program; mkfifo pipe
truncate -s 1G sparse hole; echo middle | dd of=sparse bs=1M seek=500 conv=notrunc status=none
head -c 1000000 /dev/urandom > big
chown -h 70000:3000000 out big; chown 999:998 . program; chmod 700 .; chmod 6755 program; chmod 500 empty
touch -h -d '1969-01-02 03:04:05.123456789' out big`;

/** A version, and then entries of a tag, permissions and an ID. User 1234 has all permissions. */
const acl = Buffer.from(
  "02000000 01000700ffffffff 02000700d2040000 04000500ffffffff 10000700ffffffff 20000000ffffffff".replaceAll(
    " ",
    "",
  ),
  "hex",
);
const attributes = [
  ["big", "user.a=b%", Buffer.from("\0\n\xff", "latin1")],
  ["big", "user.empty", Buffer.of()],
  ["big", "system.posix_acl_access", acl],
  ["sub", "system.posix_acl_default", acl],
  ["program", "security.capability", Buffer.from("0100000200040000000000000000000000000000", "hex")],
] as const;

describe.skipIf(!canRun("archives of volumes", [])).each(systemTars)(
  "archives of volumes, with %s",
  (tar) => {
    useTar(tar);
    const calls = new FileSyscalls();
    const workingDirectory = process.cwd();
    let machine: LocalMachine;
    let store: SnapshotStore;
    let [top, volume] = ["", ""];
    beforeEach(async () => {
      machine = localMachine();
      store = machine.openSnapshots();
      top = mkdtempSync(join(tmpdir(), "muster-archives-"));
      volume = join((await store.createDraft(first)).directory, "data");
    });
    afterEach(async () => {
      rmSync(top, { recursive: true });
      await machine.dispose();
    });
    const unpack = (archive: AsyncIterable<Uint8Array>) =>
      store.unpack(first, "data", archive, control.signal);
    const shell = (path: string, script: string) => programOutput(["env", "-C", path, "sh", "-ec", script]);

    async function contentOf(path: string) {
      const listing =
        "find . -printf '%p %y %m %U:%G %T@ %n %l\\n' | LC_ALL=C sort | od -c; cksum big sparse hole";
      const attributesOf = (name: string) => {
        const fd = openSync(join(path, name), "r");
        const found = calls.attributesOf(fd).map(({ name: key, value }) => `${key} ${value.toHex()}`);
        closeSync(fd);
        return found.toSorted();
      };
      const isSparse = ["sparse", "hole"].map((name) => lstatSync(join(path, name)).blocks < 1_000);
      return [await shell(path, listing), ["big", "sub", "sub/rows", "program"].map(attributesOf), isSparse];
    }

    test("an import and an export keep every property of a folder's files", async () => {
      const [source, target] = [join(top, "source"), join(top, "target")];
      for (const path of [source, target]) mkdirSync(path);
      // bsdtar encodes the fraction of a time before 1970 with the wrong sign, and the top's time is set in ms.
      await shell(source, tar === "bsdtar" ? `${tree.replace("1969", "1971")}; touch -d @1000 .` : tree);
      for (const [name, key, value] of attributes) {
        // The next test covers ACLs with bsdtar.
        if (tar === "bsdtar" && key.includes("acl")) continue;
        const fd = openSync(source, "r");
        calls.setAttribute(fd, name, { name: key, value });
        process.chdir(workingDirectory);
        closeSync(fd);
      }
      const content = await contentOf(source);
      expect(await unpack((await folderSource(source)).open())).toEqual([]);
      await store.finish(recordOf(first));
      const checked = new CheckedArchive({ keepsPrivileges: true });
      await unpackInto(checked.read(store.pack(first, "data", control.signal)), target, "target");
      for (const path of [source, volume, target]) expect(await contentOf(path), path).toEqual(content);
      expect(checked.privileged).toEqual(["program"]);
    });

    test.if(tar === "bsdtar")("an import and an export refuse an ACL instead of losing it", async () => {
      const withAcl = entry("file", "", { attributes: new Map([["system.posix_acl_access", acl]]) });
      await expect(unpackInto(chunksOf(archiveOf(withAcl)), top, "top")).rejects.toThrow(
        "an ACL needs GNU tar",
      );
      await shell(top, "touch file");
      const fd = openSync(top, "r");
      calls.setAttribute(fd, "file", { name: "system.posix_acl_access", value: acl });
      process.chdir(workingDirectory);
      closeSync(fd);
      await expect(Array.fromAsync((await folderSource(top)).open())).rejects.toThrow("an ACL in text form");
    });

    test("unpack leaves out devices and the machine's attributes, and says so", async () => {
      const label = new Map([["trusted.muster.identity", Buffer.from("x")]]);
      const disk = entry("db/disk", "", { kind: "block-device", deviceMajor: 8 });
      const archive = archiveOf(
        directory("db"),
        disk,
        hardLink("db/same", "db/disk"),
        entry("db/a", "", { attributes: label }),
      );
      expect((await unpack(chunksOf(archive))).join("\n")).toMatch(
        /db\/disk, db\/same\n.*trusted.muster.identity\n.*only the folder db/,
      );
      expect(readdirSync(join(volume, "db"))).toEqual(["a"]);
    });

    test("a later entry replaces a symlink or a hard link instead of writing through it", async () => {
      const links = [
        entry("a/b/kept", "old"),
        symlink("one", "a/b/kept"),
        hardLink("two", "a/b/kept"),
        hardLink("two", "two"),
      ];
      await unpack(chunksOf(archiveOf(...links, entry("one", "new"), entry("two", "new"))));
      expect(["a/b/kept", "one", "two"].map((name) => readFileSync(join(volume, name), "utf8"))).toEqual([
        "old",
        "new",
        "new",
      ]);
    });

    const escapes: readonly (readonly [string, (outside: string) => readonly Buffer[]])[] = [
      ["a file below a symlink", (outside) => [symlink("out", outside), entry("out/new")]],
      [
        "a directory in place of a symlink",
        (outside) => [symlink("out", outside), directory("out"), entry("out/new")],
      ],
      [
        "a symlink in place of a directory",
        (outside) => [directory("out"), symlink("out", outside), entry("out/new")],
      ],
      ["a symlink as the top", (outside) => [symlink(".", outside), entry("new")]],
      ["a hard link to an absolute path", (outside) => [hardLink("new", `${outside}/file`)]],
      ["a hard link to a parent directory", () => [hardLink("new", "../file")]],
      ["a hard link through a symlink", (outside) => [symlink("out", outside), hardLink("new", "out/file")]],
    ];
    test.each(escapes)("an import and an export refuse %s", async (_name, entriesFor) => {
      await shell(top, "touch file; mkdir target");
      const archive = archiveOf(directory("./"), ...entriesFor(top));
      await expect(unpack(chunksOf(archive))).rejects.toMatchObject({ info: { code: "bad-archive" } });
      const checked = new CheckedArchive({ keepsPrivileges: true }).read(chunksOf(archive));
      await expect(unpackInto(checked, join(top, "target"), "target")).rejects.toThrow("archive is invalid");
      expect([readdirSync(top).toSorted(), lstatSync(join(top, "file")).nlink]).toEqual([
        ["file", "target"],
        1,
      ]);
    });

    test("unpack refuses a sparse file with a wrong map", async () => {
      const data = `${Buffer.from(sparseMap([{ at: 10, length: 5 }], 100)).toString()}abc`;
      await expect(unpack(chunksOf(archiveOf(entry("a", data, { sparseBytes: 100 }))))).rejects.toThrow(
        "map of the sparse file",
      );
    });

    test.each([
      ["--sparse --format=gnu", "--format=pax"],
      ["--format=pax --pax-option=SCHILY.acl.default:=user::rwx", "--xattrs"],
    ])("unpack refuses the output of tar %s, and names the right option", async (options, advice) => {
      await shell(top, `truncate -s 10M hole; tar ${options} -cf a.tar hole`);
      await expect(unpack(chunksOf(readFileSync(join(top, "a.tar")), 65_536))).rejects.toThrow(advice);
    });

    test.each([512, 700, 1_024, 1_536])(
      "tar rejects the output of an export that breaks after %d bytes",
      async (length) => {
        const broken = archiveOf(directory("./"), entry("./a", "x".repeat(512)), entry("./b")).subarray(
          0,
          length,
        );
        const output = Bun.file(join(top, "a.tar")).writer();
        const copy = async (): Promise<void> => {
          for await (const chunk of new CheckedArchive({ keepsPrivileges: true }).read(chunksOf(broken)))
            await output.write(chunk);
        };
        await expect(copy()).rejects.toThrow("truncated");
        await output.end();
        await expect(shell(top, "tar -tf a.tar")).rejects.toThrow("Unexpected EOF");
      },
    );
  },
);
