/**
 * Tests of cgroups delegated by systemd. They need root. Scripts that create the same cgroups stand in for
 * systemd.
 */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { readIfExists } from "../../src/linux/files.ts";
import { defined } from "../../src/model/assert.ts";
import {
  openCgroupParent,
  type CgroupParentOptions,
} from "../../src/adapters/runtimes/monitored/cgroups/cgroup-parent.ts";
import {
  cgroupProcesses,
  readCgroupTree,
  removeCgroup,
} from "../../src/adapters/runtimes/monitored/cgroups/cgroups.ts";
import { createCgroup } from "../../src/adapters/runtimes/monitored/cgroups/create-cgroup.ts";
import { waitFor } from "../wait-for.ts";
import { canRun } from "./machine-needs.ts";
import { silentLogger } from "./oci-rig.ts";

const tree = readCgroupTree();
let directory: string;
let slice: string;
let options: CgroupParentOptions;

if (canRun("systemd scopes", ["sh", "sleep"]))
  describe("cgroups in a systemd scope", () => {
    beforeEach(() => {
      directory = mkdtempSync(join(tmpdir(), "muster-scope-"));
      slice = `/${basename(directory)}.slice`;
      options = {
        node: "abc",
        chosen: undefined,
        systemdMark: directory,
        // With cgroup v1, systemd creates no cgroups in hierarchies that it does not manage, such as cpuset.
        runProgram: program(
          "systemd-run",
          `while [ "\${1#--}" != "$1" ]; do case $1 in --unit=*) unit=\${1#--unit=};; esac; shift; done
for mount in ${tree.mounts.filter((path) => !path.endsWith("cpuset")).join(" ")}; do
  mkdir -p $mount${slice}/$unit && echo $$ > $mount${slice}/$unit/cgroup.procs
done
exec "$@"`,
        ),
        controlProgram: program(
          "systemctl",
          `for unit; do ls -d ${tree.mounts[0]}${slice}/$unit 2>/dev/null; done | sed 's|^${tree.mounts[0]}||'`,
        ),
      };
    });

    afterEach(async () => {
      for (const pid of cgroupProcesses(tree, slice)) process.kill(pid, "SIGKILL");
      await waitFor("the groups are gone", async () => removeCgroup(tree, slice) || undefined);
      rmSync(directory, { recursive: true });
    });

    const supervisors = () => cgroupProcesses(tree, `${slice}/muster-abc.scope/keeper`);
    const open = () => openCgroupParent({ log: silentLogger }, options);

    test("container cgroups are in a scope that outlives the agent", async () => {
      const first = await open();
      expect(first.group).toBe(`${slice}/muster-abc.scope/containers`);
      const supervisor = defined(supervisors()[0], "a process in the scope");
      createCgroup(tree, `${first.group}/web`, { cpuMillis: 0, memoryBytes: 0, pids: 5 });
      first.close();
      expect(supervisors()).toEqual([supervisor]);
      const second = await open();
      expect(second.group).toBe(first.group);
      expect(supervisors()).toEqual([supervisor]);

      removeCgroup(tree, second.group);
      second.close();
      await waitFor("the scope is empty", async () => supervisors().length === 0 || undefined);
    });

    test("a scope opens although an earlier container has left its cgroups in every hierarchy", async () => {
      for (const mount of tree.mounts) mkdirSync(`${mount}${slice}/muster-abc.scope`, { recursive: true });
      expect((await open()).group).toBe(`${slice}/muster-abc.scope/containers`);
      expect(supervisors()).toHaveLength(1);
    });

    test("a scope gets another name if systemd refuses the usual one, and the next agent finds it", async () => {
      const refusal = 'case "$*" in *--unit=muster-abc.scope*) echo was already loaded >&2; exit 1; esac';
      options = { ...options, runProgram: program("choosy", `${refusal}\nexec ${options.runProgram} "$@"`) };
      const expected = { unit: "muster-abc-2.scope", group: `${slice}/muster-abc-2.scope/containers` };
      expect(await open()).toMatchObject(expected);
      expect(await open()).toMatchObject(expected);
      expect(cgroupProcesses(tree, slice)).toHaveLength(1);
    });

    test("no process stays in the parent of the container cgroups", async () => {
      await open();
      for (const mount of tree.mounts)
        expect(readIfExists(`${mount}${slice}/muster-abc.scope/cgroup.procs`) ?? "").toBe("");
    });

    test("another parent is used if configured, if systemd is absent, or if systemd fails", async () => {
      const place = async (changed: Partial<CgroupParentOptions>): Promise<string> =>
        (await openCgroupParent({ log: silentLogger }, { ...options, ...changed })).group;
      expect(await place({ chosen: "/mine" })).toBe("/mine");
      expect(await place({ chosen: "mine" })).toBe("/mine");
      expect(await place({ systemdMark: join(directory, "none") })).toBe("/muster/abc");
      expect(await place({ runProgram: program("refuses", "echo no bus >&2; exit 1") })).toBe("/muster/abc");
      expect(await place({ controlProgram: "no-such-program" })).toBe("/muster/abc");
    });
  });

function program(name: string, text: string): string {
  const path = join(directory, name);
  writeFileSync(path, `#!/bin/sh\n${text}\n`);
  chmodSync(path, 0o755);
  return path;
}
