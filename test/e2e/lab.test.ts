/**
 * Tests of the lab itself: machines boot, lose power and are removed, even if the lab's commands are
 * interrupted.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { copyFile, mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isAlive } from "../../src/lab/processes.ts";
import { readIfExists } from "../../src/linux/files.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, buildIfOld, labName, missingTools, mustRun, run } from "./binary.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const name = labName("lab");

function leftovers(): readonly string[] {
  const marked = readdirSync("/proc").filter((pid) => {
    try {
      return (
        /^\d+$/.test(pid) && readFileSync(`/proc/${pid}/cmdline`, "utf8").includes(`muster-machine=${name}/`)
      );
    } catch {
      return false;
    }
  });
  const namespaces = existsSync("/run/netns")
    ? readdirSync("/run/netns").filter((one) => one.startsWith(`muster-${name}-`))
    : [];
  const trees = ["", ...readdirSync("/sys/fs/cgroup")].map((tree) =>
    join("/sys/fs/cgroup", tree, `muster-${name}`),
  );
  return [...marked, ...namespaces, ...trees.filter((path) => existsSync(path))];
}

describe.skipIf(missing.length > 0)("lab", () => {
  let directory = "";
  const lab = (command: string, ...args: readonly string[]) =>
    run([binaryPath, "lab", command, "--name", name, "--dir", join(directory, "lab"), ...args]);
  const mustLab = (command: string, ...args: readonly string[]) =>
    mustRun([binaryPath, "lab", command, "--name", name, "--dir", join(directory, "lab"), ...args]);
  const statusOf = async (machine: string) => {
    const all: readonly { name: string; power: string; agent: string; cutFrom: readonly string[] }[] =
      JSON.parse(await mustLab("status", "--json"));
    return all.find((one) => one.name === machine);
  };

  beforeAll(async () => {
    await buildIfOld();
    directory = await mkdtemp(join(tmpdir(), "muster-e2e-lab-"));
    await lab("down");
  });
  afterAll(async () => {
    await lab("down");
    await rm(directory, { recursive: true, force: true });
  });

  test("creates nothing on invalid arguments, and suggests how to start a lab", async () => {
    const { code, errors } = await lab("status");
    expect(code).toBe(1);
    expect(errors).toContain("start one with: muster lab up");
    expect((await lab("up", "0")).code).toBe(2);
    expect((await lab("up", "65")).code).toBe(2);
    expect(leftovers()).toEqual([]);
  });

  const freezer = "/sys/fs/cgroup/freezer";
  test.if(existsSync(freezer))("kill and down end processes that cgroup v1 has frozen", async () => {
    await mustLab("up", "2");
    const script =
      'exec >/dev/null 2>&1; sleep 1000 & echo $! >"$0/cgroup.procs"; echo FROZEN >"$0/freezer.state"';
    for (const machine of ["n1", "n2"]) {
      const group = join(freezer, `muster-${name}`, machine, "frozen");
      await mkdir(group, { recursive: true });
      await mustLab("exec", machine, "--", "sh", "-ec", script, group);
    }
    await mustLab("kill", "n1");
    await mustLab("down");
    expect(leftovers()).toEqual([]);
  });

  test("kill and down finish in a container whose PID 1 reaps no zombies", async () => {
    const script = `for command in "up 1" "kill n1" "start n1" down; do
        "$0" lab $command --name "$1" --dir "$2" >/dev/null; echo $? >>"$2.codes"
      done & exec sleep 1d`;
    const container = Bun.spawn([
      ...["unshare", "--pid", "--mount-proc", "--kill-child", "sh", "-c", script],
      ...[binaryPath, name, join(directory, "lab")],
    ]);
    try {
      const codes = () => readIfExists(join(directory, "lab.codes"))?.match(/\d+/g) ?? [];
      await waitFor("all four commands have finished", () => codes().length === 4);
      expect(codes()).toEqual(["0", "0", "0", "0"]);
      expect(leftovers()).toEqual([]);
    } finally {
      container.kill("SIGKILL");
      await container.exited;
    }
  });

  test.if(existsSync("/dev/loop-control"))(
    "a power cut of lossy disks keeps only synced writes, and frees the loop devices",
    async () => {
      const machines = ["n1", "n2"];
      const onDisk = (machine: string, script: string): Promise<string> =>
        mustLab("exec", machine, "--", "env", "-C", join(directory, "lab", machine), "sh", "-ec", script);
      await mustLab("up", "2", "--lossy-disks");
      for (const machine of machines)
        await onDisk(machine, "echo synced >file; sync file .; echo cached 1<>file");
      await mustLab("kill", ...machines);
      expect(await mustRun(["losetup", "--list"])).not.toContain(directory);
      for (const machine of machines) {
        await mustLab("start", machine);
        expect(await onDisk(machine, "cat file")).toBe("synced\n");
      }
      await mustLab("down");
      expect(await mustRun(["losetup", "--list"])).not.toContain(directory);
      expect(leftovers()).toEqual([]);
    },
  );

  test("machines outlive the command that created them, and can be powered off and on", async () => {
    // Settings for the host's agent must not leak into the lab's agents.
    const settings = { MUSTER_ZONE: "leak", MUSTER_SOCKET: join(directory, "none"), MUSTER_NAME: "other" };
    const place = ["--name", name, "--dir", join(directory, "lab")];
    await mustRun([binaryPath, "lab", "up", "2", ...place], settings);
    expect(await mustLab("exec", "n1", "--", "muster", "nodes", "--json")).not.toContain("leak");
    expect(await statusOf("n1")).toMatchObject({ power: "on", agent: "running" });
    const again = await lab("up", "2", "--json");
    expect(again.code).toBe(1);
    expect(JSON.parse(again.errors).problem.code).toBe("already-exists");

    const elsewhere = await run([
      binaryPath,
      "lab",
      "up",
      "1",
      "--name",
      name,
      "--dir",
      join(directory, "other"),
    ]);
    expect(elsewhere.code).toBe(1);
    expect(elsewhere.errors).toContain(`muster lab down --name ${name}`);

    // The machine has its own PID 1, hostname, /run and network, and can see the cgroups.
    const seen = await mustLab(
      "exec",
      "n2",
      "--",
      "sh",
      "-c",
      "hostname; ls /run; ls -d /sys/fs/cgroup/*/ | head -1; cat /proc/1/comm",
    );
    expect(seen).toMatch(/^n2\n(.*\n)*\/sys\/fs\/cgroup\/.*\nsh\n$/);
    expect(await mustLab("exec", "n2", "--", "muster", "nodes")).toContain("n2 *");
    expect((await lab("exec", "n2", "--", "sh", "-c", "exit 7")).code).toBe(7);
    await mustLab(
      "exec",
      "n2",
      "--",
      "sh",
      "-c",
      "mkdir /run/mounted; mount -t tmpfs none /run/mounted; touch /run/marker",
    );

    // The machine's PID 1 adopts and reaps daemonised processes.
    await mustLab("exec", "n2", "--", "sh", "-c", "(setsid sh -c 'sleep 0' &) ; true");
    await waitFor("no zombies", async () => {
      const states = await mustLab(
        "exec",
        "n2",
        "--",
        "sh",
        "-c",
        "cat /proc/[0-9]*/stat 2>/dev/null | cut -d')' -f2 | cut -c2 | sort | uniq -c",
      );
      return states.includes("Z") ? notYet(states) : true;
    });

    await mustLab("kill", "n2");
    expect(await statusOf("n2")).toMatchObject({ power: "off", agent: "stopped" });
    expect((await lab("kill", "n2")).errors).toContain("muster lab start n2");
    expect((await lab("exec", "n2", "--", "true")).code).toBe(1);
    await mustLab("start", "n2");
    expect(await statusOf("n2")).toMatchObject({ power: "on", agent: "running" });
    expect(await mustLab("exec", "n2", "--", "ls", "/run")).not.toContain("marker");
    expect((await lab("start", "n2")).code).toBe(1);
  });

  test("an agent can be killed and restarted without its machine", async () => {
    await mustLab("kill-agent", "n1");
    expect(await statusOf("n1")).toMatchObject({ power: "on", agent: "stopped" });
    expect((await lab("kill-agent", "n1")).code).toBe(1);
    await mustLab("start-agent", "n1");
    expect(await statusOf("n1")).toMatchObject({ power: "on", agent: "running" });
    expect((await lab("start-agent", "n1")).code).toBe(1);
  });

  test("a machine runs the given build, also after a power loss", async () => {
    const programOf = async (machine: string): Promise<string> => {
      const { pid } = JSON.parse(await mustLab("exec", machine, "--", "muster", "status", "--json"));
      return (await mustLab("exec", machine, "--", "readlink", `/proc/${pid}/exe`)).trim();
    };
    const other = join(directory, "muster-other");
    await copyFile(binaryPath, other);
    await mustLab("kill-agent", "n1");
    const wrong = await lab("start-agent", "n1", "--program", join(directory, "none"));
    expect(wrong).toMatchObject({ code: 1, errors: expect.stringContaining("is not an executable file") });
    await mustLab("start-agent", "n1", "--program", other);
    expect([await programOf("n1"), await programOf("n2")]).toEqual([other, binaryPath]);
    await mustLab("kill", "n1");
    await mustLab("start", "n1");
    expect(await programOf("n1")).toBe(other);
    await mustLab("kill-agent", "n1");
    await mustLab("start-agent", "n1", "--program", binaryPath);
    expect(await programOf("n1")).toBe(binaryPath);
  });

  test("a machine with a suspended agent can be powered off", async () => {
    await mustLab("exec", "n2", "--", "sh", "-c", "kill -STOP $(pidof muster)");
    await mustLab("kill", "n2");
    expect(await statusOf("n2")).toMatchObject({ power: "off", agent: "stopped" });
    await mustLab("start", "n2");
  });

  test("the switch and the machines keep their MAC addresses across power losses", async () => {
    const addressOf = async (place: string, link: string): Promise<string | undefined> =>
      /link\/ether (\S+)/.exec(await mustLab("exec", place, "--", "ip", "-o", "link", "show", link))?.[1];
    const before = [await addressOf("switch", "br0"), await addressOf("n1", "eth0")];
    expect(before[0]).toBeDefined();
    for (const machine of ["n1", "n2"]) {
      await mustLab("kill", machine);
      expect(await addressOf("switch", "br0")).toBe(before[0]);
      await mustLab("start", machine);
    }
    expect([await addressOf("switch", "br0"), await addressOf("n1", "eth0")]).toEqual(before);
  });

  test("links can be partitioned and healed", async () => {
    const reaches = async (): Promise<boolean> =>
      (await lab("exec", "n1", "--", "timeout", "0.3", "bash", "-c", ": </dev/tcp/10.99.0.2/7440")).code ===
      0;
    await waitFor("n2 is reachable", async () => await reaches());
    await mustLab("cut", "n1", "n2");
    expect(await statusOf("n2")).toMatchObject({ cutFrom: ["n1"] });
    expect(await reaches()).toBe(false);
    await mustLab("heal", "n2", "n1");
    await waitFor("the partition has healed", async () => (await reaches()) || notYet("cut"));
    await mustLab("cut", "n2");
    expect(await statusOf("n1")).toMatchObject({ cutFrom: ["n2"] });
    await mustLab("heal");
    expect(await statusOf("n1")).toMatchObject({ cutFrom: [] });
    expect((await lab("cut", "n9")).errors).toContain("its machines are n1, n2");
    expect((await lab("cut", "n1", "n1")).code).toBe(1);
  });

  test("chaos fails immediately for an unknown deployment", async () => {
    const { code, errors } = await run([
      binaryPath,
      "chaos",
      "gone",
      "--lab",
      name,
      "--dir",
      join(directory, "lab"),
    ]);
    expect([code, errors]).toEqual([1, expect.stringContaining("no machine of the lab knows default/gone")]);
  });

  test("down leaves nothing behind and is idempotent", async () => {
    const server = "sleep 600 >/dev/null 2>&1 & echo $!";
    const onSwitch = Number(await mustLab("exec", "switch", "--", "sh", "-c", server));
    expect(isAlive(onSwitch)).toBe(true);
    await mustLab("down");
    await waitFor("the process on the switch has exited", async () => !isAlive(onSwitch));
    expect(leftovers()).toEqual([]);
    expect(existsSync(join(directory, "lab"))).toBe(false);
    expect(await mustLab("down")).toContain("there was no lab");
  });

  test("down removes a directory without lab.json unless it has other files", async () => {
    const path = join(directory, "lab");
    await mustLab("down");
    for (const files of [[], ["lab.json.new"], ["lab.json.new", "notes.txt"]]) {
      await mkdir(path);
      for (const file of files) await writeFile(join(path, file), "");
      await mustLab("down");
      expect(existsSync(path)).toBe(files.includes("notes.txt"));
    }
    expect(readdirSync(path).toSorted()).toEqual(["lab.json.new", "notes.txt"]);
    await rm(path, { recursive: true });
  });

  test("down cleans up after an up that was killed at any moment", async () => {
    for (const delayMs of [15, 40, 70, 110, 160, 250, 400]) {
      const up = Bun.spawn([binaryPath, "lab", "up", "2", "--name", name, "--dir", join(directory, "lab")], {
        stdio: ["ignore", "ignore", "ignore"],
      });
      await Bun.sleep(delayMs);
      up.kill("SIGKILL");
      await up.exited;
      await mustLab("down");
      expect(leftovers()).toEqual([]);
      expect(existsSync(join(directory, "lab"))).toBe(false);
    }
  });
});
