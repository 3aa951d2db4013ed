import { afterEach, expect, test } from "bun:test";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { moveDirectory } from "./move-directory.ts";

const hasOtherFileSystem = existsSync("/dev/shm") && statSync("/dev/shm").dev !== statSync(tmpdir()).dev;
if (!hasOtherFileSystem)
  console.warn("skipping the move between file systems: /dev/shm is not a separate one");
const made: string[] = [];
afterEach(() => made.splice(0).forEach((path) => rmSync(path, { recursive: true })));

function directoryIn(parent: string): string {
  const path = mkdtempSync(join(parent, "muster-move-"));
  made.push(path);
  return path;
}

test.skipIf(!hasOtherFileSystem)(
  "a move to another file system replaces the partial copy of an earlier attempt",
  async () => {
    const [source, target] = [directoryIn("/dev/shm"), directoryIn(tmpdir())];
    mkdirSync(join(source, "from"), { mode: 0o700 });
    writeFileSync(join(source, "from/row"), "kept");
    mkdirSync(join(target, ".arriving-to/partial"), { recursive: true });
    await moveDirectory(join(source, "from"), join(target, "to"));
    expect([readdirSync(source), readdirSync(target), readdirSync(join(target, "to"))]).toEqual([
      [],
      ["to"],
      ["row"],
    ]);
    expect([readFileSync(join(target, "to/row"), "utf8"), statSync(join(target, "to")).mode & 0o777]).toEqual(
      ["kept", 0o700],
    );
  },
);
