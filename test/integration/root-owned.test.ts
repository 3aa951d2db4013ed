/** The rule that root services run only files that no other user can change. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { chmodSync, chownSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { scriptOf, steps } from "../../src/cli/machine/nodes/upgrade/scripts.ts";
import { requireRootOwned } from "../../src/cli/machine/systemd/root-owned.ts";
import { run } from "../e2e/binary.ts";
import { canRun } from "./machine-needs.ts";

describe.skipIf(!canRun("root-owned files", ["find", "unshare"]))("files of a root service", () => {
  let root: string;
  const at = (path: string): string => join(root, path);
  const files = [
    "bin/bun",
    "app/bunfig.toml",
    "app/src/main.ts",
    "app/src/a/b.ts",
    "node_modules/c/d.js",
    "linked",
  ];
  const command = () => [
    at("bin/bun"),
    "--no-install",
    `--config=${at("app/bunfig.toml")}`,
    at("app/src/main.ts"),
  ];
  const changes = [
    (path: string) => chownSync(path, 65_534, 0),
    (path: string) => chmodSync(path, 0o775),
    (path: string) => chmodSync(path, 0o1757),
  ];

  /** Runs `check` for each way in which another user can get the right to change `path`. */
  async function whileReplaceable(path: string, check: () => Promise<void>): Promise<void> {
    for (const change of changes) {
      change(at(path));
      await check();
      chownSync(at(path), 0, 0);
      chmodSync(at(path), 0o755);
    }
  }

  beforeEach(() => {
    // Everyone may write to /tmp.
    root = mkdtempSync("/run/muster-owned-");
    for (const file of files) {
      mkdirSync(dirname(at(file)), { recursive: true, mode: 0o755 });
      writeFileSync(at(file), "", { mode: 0o755 });
    }
    symlinkSync(at("linked"), at("node_modules/link"));
  });
  afterEach(() => rmSync(root, { recursive: true }));

  test.each([...files, "", "bin", "app", "app/src/a", "node_modules"])(
    "an npm installation is refused while another user can change %p",
    async (path) => {
      const named = at(path === "linked" ? "node_modules/link" : path);
      await whileReplaceable(path, async () => {
        await expect(requireRootOwned(command())).rejects.toThrow(`can change ${named},`);
      });
      await requireRootOwned(command());
    },
  );

  test.each(["bin/bun", "bin", ""])(
    "node upgrade refuses a service while another user can change %p",
    async (path) => {
      const script = scriptOf(steps.prepareUpload, {
        program: at("bin/bun"),
        file: at("linked"),
        starter: "service",
      });
      // The script keeps its lock in /run.
      const isolated = `cd ${root}; mount -t tmpfs -o mode=755 none /run; mkdir ${root}; mount --no-canonicalize --bind . ${root}`;
      const prepare = () => run(["unshare", "--mount", "sh", "-c", `${isolated}; ${script}`]);
      await whileReplaceable(path, async () => {
        expect(await prepare()).toMatchObject({
          code: 1,
          errors: expect.stringContaining(`can change ${at(path)},`),
        });
      });
      expect(await prepare()).toEqual({ code: 0, out: "present=yes\n", errors: "" });
    },
  );
});
