import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { existsSync, mkdirSync, readFileSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { openStartGate } from "../../src/adapters/runtimes/oci/start-gate.ts";
import { stagingDirectory } from "../../src/adapters/runtimes/oci/mounts/staging.ts";
import { defined } from "../../src/model/assert.ts";
import { hasThreads } from "../../src/linux/processes.ts";
import type { ExecSession } from "../../src/model/container/exec.ts";
import type { ContainerRuntime, ContainerSpec, ContainerStatus } from "../../src/ports/container-runtime.ts";
import { rejection } from "../contract/runtime-rejection.ts";
import { waitFor } from "../wait-for.ts";
import { rounds } from "../rounds.ts";
import { canRun, containerPrograms } from "./machine-needs.ts";
import { makeOciRig, type OciRig, runtimeState } from "./oci-rig.ts";

const runsHere = canRun("oci runtime on this machine", containerPrograms);
const forever = ["/bin/sleep", "100000"];

describe.if(runsHere)("oci runtime on this machine", () => {
  let rig: OciRig;
  let runtime: ContainerRuntime;

  beforeEach(() => {
    rig = makeOciRig();
    runtime = rig.open();
  });
  afterEach(async () => {
    await runtime.close();
    await rig.dispose();
    expect(readFileSync("/proc/self/mounts", "utf8")).not.toContain(rig.directory);
    expect(cgroupsLeft(rig)).toEqual([]);
  });

  const start = async (spec: ContainerSpec): Promise<void> => {
    await runtime.create(spec);
    await runtime.start(spec.id);
  };
  const ended = (id: string): Promise<ContainerStatus> =>
    waitFor(`${id} has exited`, async () => {
      const status = (await runtime.list()).find((each) => each.id === id);
      return status?.phase === "exited" || status?.phase === "unknown" ? status : undefined;
    });
  const linesOf = async (id: string): Promise<string[]> => {
    const lines: string[] = [];
    const options = { follow: false, signal: new AbortController().signal };
    for await (const line of runtime.logs(id, options)) lines.push(line.text);
    return lines;
  };
  /** Runs a shell script in its own container and returns its output. */
  const outputOf = async (script: string, changes: Partial<ContainerSpec> = {}): Promise<string[]> => {
    const spec = { ...rig.spec("script", ["/bin/sh", "-c", script]), ...changes };
    await start(spec);
    await ended("script");
    return linesOf("script");
  };

  describe("the program's environment", () => {
    test("hostname, variables, working directory and arguments are passed unchanged", async () => {
      const lines = await outputOf('hostname; echo "$GREETING"; pwd; cat /etc/hosts; echo "$PATH"', {
        env: ["GREETING=$(echo no) 'quoted' \"twice\"\ttab"],
        hostname: "web-3",
        workingDirectory: "/made/for/it",
        addresses: ["fd00::7", "10.210.0.7"],
      });
      expect(lines).toContain("web-3");
      expect(lines).toContain("$(echo no) 'quoted' \"twice\"\ttab");
      expect(lines).toContain("/made/for/it");
      expect(lines).toContain("fd00::7 web-3");
      expect(lines).toContain("10.210.0.7 web-3");
      expect(lines.at(-1)).toContain("/usr/bin");
    });

    test("a named user gets its groups from the image", async () => {
      expect(await outputOf("id -u; id -g; id -G; env", { user: "alice" })).toEqual(
        expect.arrayContaining(["1000", "1001", "1001 29", "HOME=/home/alice"]),
      );
    });

    test("numeric IDs need no entry in the image", async () => {
      expect(await outputOf("id -u; id -g", { user: "4242:77" })).toEqual(["4242", "77"]);
    });

    test("a user missing from the image fails with bad-command", async () => {
      const error = await rejection(runtime.create({ ...rig.spec("nobody", forever), user: "mallory" }));
      expect(error.info).toMatchObject({ code: "bad-command" });
      expect(error.message).toContain("mallory");
      expect(await runtime.list()).toEqual([]);
    });

    test("privileges are limited, and the host is inaccessible", async () => {
      const lines = await outputOf(
        [
          "grep -E '^(CapEff|NoNewPrivs|Seccomp):' /proc/self/status || cat /proc/self/status",
          "echo 1 2>&1 > /proc/sys/vm/swappiness || echo sysctl refused",
          "cat /proc/kcore | head -c 1 | busybox wc -c",
          "mount -t tmpfs none /tmp 2>&1 || echo mount refused",
          "ls /sys/firmware | busybox wc -l",
          "busybox mkdir -p /sys/fs/cgroup/pids/x 2>&1 || echo cgroup refused",
        ].join("; "),
      );
      const text = lines.join("\n");
      expect(text).toMatch(/CapEff:\s*00000000a80425fb/);
      expect(text).toMatch(/NoNewPrivs:\s*1/);
      expect(text).toMatch(/Seccomp:\s*2/);
      for (const what of ["sysctl", "mount", "cgroup"]) expect(text).toContain(`${what} refused`);
      expect(lines.filter((line) => line === "0").length).toBe(2);
    });

    test("a passwd symlink that points outside the image is not followed", async () => {
      const layer = join(rig.directory, "hostile");
      mkdirSync(join(layer, "etc"), { recursive: true });
      symlinkSync("/../../../../../../../../etc/passwd", join(layer, "etc/passwd"));
      const spec = { ...rig.spec("hostile", forever), layers: [rig.layer, layer], user: "daemon" };
      expect((await rejection(runtime.create(spec))).info.code).toBe("bad-command");
    });
  });

  test("writes stay in the container's own layer", async () => {
    await outputOf("echo changed > /etc/group; echo new > /fresh");
    expect(readFileSync(join(rig.layer, "etc/group"), "utf8")).toContain("audio");
    expect(existsSync(join(rig.layer, "fresh"))).toBe(false);
  });

  test("150 layers with long and unusual names can be mounted", async () => {
    const layers = Array.from({ length: 150 }, (_, index) => {
      const layer = join(rig.directory, `${"long-name-".repeat(8)}:,${index}`);
      mkdirSync(layer);
      writeFileSync(join(layer, "which"), `${index}\n`);
      return layer;
    });
    expect(await outputOf("cat /which", { layers: [rig.layer, ...layers] })).toEqual(["149"]);
  });

  test("limits are applied to the cgroup, and an OOM kill is distinguished from SIGKILL", async () => {
    const hungry = "busybox head -c 100000000 /dev/zero | busybox tail -c 99999999 > /dev/null; exit 5";
    const spec = rig.spec("hungry", [
      "/bin/sh",
      "-c",
      `exec busybox awk 'BEGIN { for (;;) s = s s "xxxxxxxx" }'; ${hungry}`,
    ]);
    await runtime.create({ ...spec, cpuMillis: 250, memoryBytes: 32 * 1024 * 1024 });
    const group = `${rig.options.cgroupParent}/hungry`;
    expect(limit(["memory", "memory.limit_in_bytes"], ["", "memory.max"], group)).toBe("33554432");
    expect(limit(["cpu", "cpu.cfs_quota_us"], ["", "cpu.max"], group).split(" ")[0]).toBe("25000");
    expect(limit(["pids", "pids.max"], ["", "pids.max"], group)).toBe(String(rig.options.pidsMax));
    await runtime.start("hungry");
    expect(await ended("hungry")).toMatchObject({ exitCode: 137, oomKilled: true });
    await start(rig.spec("killed", forever));
    await runtime.signal("killed", 9);
    expect(await ended("killed")).toMatchObject({ exitCode: 137, oomKilled: false });
  });

  test("OOM kills and refused forks are counted while the container keeps running", async () => {
    const eat = `/bin/busybox awk 'BEGIN { for (;;) s = s s "xxxxxxxx" }'`;
    const fork = "(for i in $(/bin/busybox seq 40); do sleep 100000 & done)";
    const spec = rig.spec("pool", ["/bin/sh", "-c", `${eat}; ${fork}; exec sleep 100000`]);
    await runtime.create({ ...spec, memoryBytes: 32 * 1024 * 1024, pids: 16 });
    await runtime.start("pool");
    const counts = await waitFor("a refused fork", async () => {
      const now = await runtime.limitCounts("pool");
      return now.refusedForks > 0 ? now : undefined;
    });
    expect(counts.oomKills).toBe(1);
  });

  test("long and empty log lines are preserved", async () => {
    const lines = await outputOf("head -c 40000 /dev/zero | busybox tr '\\0' x; echo; echo; echo end");
    expect(lines.map((line) => line.length)).toEqual([40_000, 0, 3]);
  });

  test("a log is rotated at its limit, and a follower continues", async () => {
    await runtime.close();
    runtime = rig.open({ logBytesMax: 20_000 });
    await runtime.create(
      rig.spec("chatty", ["/bin/sh", "-c", "for i in $(seq 1 2000); do echo line $i; done; echo end"]),
    );
    const abort = new AbortController();
    const following = (async () => {
      for await (const line of runtime.logs("chatty", { follow: true, signal: abort.signal }))
        if (line.text === "end") return true;
      return false;
    })();
    await runtime.start("chatty");
    expect(await following).toBe(true);
    expect(readFileSync(join(rig.options.root, "containers/chatty/log")).length).toBeLessThan(25_000);
  });

  describe("exec", () => {
    beforeEach(async () => {
      await start({ ...rig.spec("box", forever), env: ["BASE=1"] });
    });

    test("keeps stdout and stderr separate, merges the environment, and sets user and directory", async () => {
      const session = await runtime.exec("box", {
        args: ["/bin/sh", "-c", 'echo "$BASE$MORE"; id -u; pwd; echo oh >&2; exit 3'],
        env: ["MORE=2"],
        user: "alice",
        workingDirectory: "/etc",
      });
      const { stdout, stderr } = await drain(session);
      expect(stdout).toBe("12\n1000\n/etc\n");
      expect(stderr).toBe("oh\n");
      expect(await session.exitCode).toBe(3);
      expect(readdirSync("/run/muster-exec").filter((name) => name.startsWith(`${process.pid}-`))).toEqual(
        [],
      );
    });

    test("provides a terminal with size, input and exit code", async () => {
      const session = await runtime.exec("box", {
        args: ["/bin/sh"],
        env: [],
        terminal: { columns: 91, rows: 33 },
      });
      await session.write(new TextEncoder().encode("tty; stty size; exit 6\n"));
      const { stdout } = await drain(session);
      expect(stdout).toContain("/dev/pts/");
      // runc and the shell both change the inner terminal's settings. Depending on their order, a second
      // carriage return appears.
      expect(stdout).toMatch(/33 91\r{1,2}\n/);
      expect(await session.exitCode).toBe(6);
    });

    test("exits with 126 or 127 and a message if the program cannot be executed", async () => {
      const missing = await runtime.exec("box", { args: ["/bin/none"], env: [] });
      expect((await drain(missing)).stderr).toContain("/bin/none");
      expect(await missing.exitCode).toBe(127);
      const data = await runtime.exec("box", { args: ["/etc/passwd"], env: [] });
      expect((await drain(data)).stderr).toMatch(/permission denied/i);
      expect(await data.exitCode).toBe(126);
      const terminal = { columns: 80, rows: 25 };
      const shown = await runtime.exec("box", { args: ["none"], env: [], terminal });
      expect((await drain(shown)).stdout).toContain("none");
      expect(await shown.exitCode).toBe(127);
    });

    test("transfers a megabyte in each direction", async () => {
      const session = await runtime.exec("box", { args: ["/bin/cat"], env: [] });
      const sent = new Uint8Array(1024 * 1024).fill(65);
      const writing = session.write(sent).then(() => session.closeInput());
      const { stdout } = await drain(session);
      await writing;
      expect(stdout.length).toBe(sent.length);
    });
  });

  test("a running container whose conmon was killed is reported as unknown, and remove kills it", async () => {
    await start(rig.spec("orphan", forever));
    const pid = defined((await runtime.list())[0]?.pid, "a process");
    const seen: ContainerStatus[] = [];
    runtime.watch((status) => seen.push(status));
    const monitor = Number(readFileSync(join(rig.options.root, "containers/orphan/conmon.pid"), "utf8"));
    process.kill(monitor, "SIGKILL");
    const told = await waitFor("the loss is reported", async () => seen[0]);
    expect(told).toMatchObject({ id: "orphan", phase: "unknown", pid });
    expect(hasThreads(pid)).toBe(true);
    expect((await ended("orphan")).phase).toBe("unknown");
    await runtime.remove("orphan");
    // Reaping the zombie is up to the machine's init process.
    expect(hasThreads(pid)).toBe(false);
    expect(await runtime.list()).toEqual([]);
  });

  test("the leftovers of an agent killed during create can always be removed", async () => {
    const script = Bun.fileURLToPath(new URL("./oci-create-victim.ts", import.meta.url));
    const volume = join(rig.directory, "volume");
    mkdirSync(volume);
    writeFileSync(join(volume, "kept"), "kept\n");
    const everything: Partial<ContainerSpec> = {
      userNamespace: true,
      sandbox: "replica-1",
      mounts: [{ kind: "bind", source: volume, target: "/v", readOnly: false }],
      files: [{ path: "/f", content: "x", mode: 0o600 }],
    };
    const count = rounds(8, 24);
    for (let round = 0; round < count; round += 1) {
      const changes = JSON.stringify(round % 2 === 0 ? {} : everything);
      const victim = Bun.spawn(
        [process.execPath, script, JSON.stringify(rig.options), rig.layer, `v-${round}`, changes],
        {
          stdio: ["ignore", "pipe", "inherit"],
        },
      );
      const reader = victim.stdout.getReader();
      await reader.read();
      // The rounds spread the kill over the steps of one create, which takes about 50 to 100 ms.
      await Bun.sleep((round * 96) / count);
      victim.kill("SIGKILL");
      await victim.exited;
      for (const { id } of await runtime.list()) await runtime.remove(id);
      expect(await runtime.list()).toEqual([]);
      expect(runtimeState(rig.options.root)).toEqual([]);
      expect(readdirSync(join(rig.options.root, "exits"))).toEqual([]);
      // A process that the agent was just starting exits on its own.
      await waitFor("its processes have exited", async () =>
        processesNaming(rig.options.root).length === 0 ? true : undefined,
      );
      await runtime.close();
      runtime = rig.open();
      expect(readdirSync(join(rig.options.root, "sandboxes"))).toEqual([]);
      expect(existsSync(dirname(stagingDirectory(join(rig.options.root, "containers/any"))))).toBe(false);
      expect(readFileSync("/proc/self/mounts", "utf8")).not.toContain(rig.directory);
    }
    expect(readFileSync(join(volume, "kept"), "utf8")).toBe("kept\n");
  });

  test("a new create replaces a partially created container", async () => {
    await runtime.list();
    const directory = join(rig.options.root, "containers/half");
    mkdirSync(join(directory, "upper"), { recursive: true });
    writeFileSync(join(directory, "meta.json"), '{"labels": {"promise"');
    expect(await runtime.list()).toMatchObject([{ id: "half", phase: "unknown", labels: {} }]);
    await start(rig.spec("half", forever));
    expect((await runtime.list())[0]?.phase).toBe("running");
  });

  test("a container uses the runtime that it names, also by path, and keeps it", async () => {
    const path = defined(Bun.which("crun"), "crun");
    await start({ ...rig.spec("other", forever), runtime: path });
    await start(rig.spec("usual", forever));
    expect(readdirSync(join(rig.options.root, "runtime/other"))).toContain("config.json");
    await runtime.close();
    runtime = rig.open({ runtimePaths: ["crun"] });
    const session = await runtime.exec("usual", { args: ["/bin/true"], env: [] });
    expect(await session.exitCode).toBe(0);
    for (const { id, phase } of await runtime.list()) {
      expect(phase).toBe("running");
      await runtime.remove(id);
    }
    const error = await rejection(runtime.create({ ...rig.spec("x", forever), runtime: "../runc" }));
    expect(error.info.code).toBe("unavailable");
    expect(runtimeState(rig.options.root)).toEqual([]);
  });

  test("the second runtime is used if the first is missing, and is identified regardless of its file name", async () => {
    const disguised = join(rig.directory, "runc");
    symlinkSync(defined(Bun.which("crun"), "crun"), disguised);
    for (const runtimePaths of [["no-such-runc", "crun"], [disguised]]) {
      await runtime.close();
      runtime = rig.open({ runtimePaths });
      await start(rig.spec("one", ["/bin/echo", "begun"]));
      expect((await ended("one")).exitCode).toBe(0);
      expect(await linesOf("one")).toEqual(["begun"]);
      await runtime.remove("one");
    }
  });

  test("the start FIFO of another runtime is not mistaken for an open gate", async () => {
    await runtime.create({ ...rig.spec("one", forever), runtime: "crun" });
    const pid = Number(readFileSync(join(rig.options.root, "containers/one/pid"), "utf8"));
    const gate = join(rig.options.root, "runtime/one/exec.fifo");
    expect(await openStartGate(gate, pid, undefined)).toBe(false);
    expect(existsSync(gate)).toBe(true);
    await runtime.start("one");
    expect((await runtime.list())[0]?.phase).toBe("running");
  });

  test("a missing runtime fails with unavailable and its name", async () => {
    const lame = rig.open({ runtimePaths: ["no-such-runc"] });
    const error = await rejection(lame.create(rig.spec("x", forever)));
    expect(error.info.code).toBe("unavailable");
    expect(error.message).toContain("no-such-runc");
    await lame.close();
  });
});

async function drain(session: ExecSession): Promise<{ stdout: string; stderr: string }> {
  const text = { stdout: "", stderr: "" };
  const decoder = new TextDecoder();
  for await (const chunk of session.output) text[chunk.stream] += decoder.decode(chunk.data);
  return text;
}

/** Reads a cgroup file. cgroup v1 keeps it in the controller's own hierarchy. */
function limit(v1: readonly [string, string], v2: readonly [string, string], group: string): string {
  const isV1 = existsSync("/sys/fs/cgroup/memory");
  const [tree, file] = isV1 ? v1 : v2;
  return readFileSync(join("/sys/fs/cgroup", tree, group, file), "utf8").trim();
}

function cgroupsLeft(rig: OciRig): string[] {
  return ["", ...readdirSync("/sys/fs/cgroup")]
    .map((tree) => join("/sys/fs/cgroup", tree, rig.options.cgroupParent))
    .filter((path) => existsSync(path));
}

function processesNaming(path: string): string[] {
  return readdirSync("/proc")
    .filter((pid) => /^\d+$/.test(pid))
    .filter((pid) => {
      try {
        return readFileSync(`/proc/${pid}/cmdline`, "utf8").includes(path);
      } catch {
        return false;
      }
    });
}
