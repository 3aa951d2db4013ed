/** Tests specific to the process runtime, on the real machine. The shared contract is in test/contract. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { existsSync, readFileSync, readdirSync } from "node:fs";
import { basename, join } from "node:path";
import { allPids, argumentsOf } from "../../src/lab/processes.ts";
import {
  type ContainerRuntime,
  RuntimeError,
  type ContainerSpec,
  type ContainerStatus,
} from "../../src/ports/container-runtime.ts";
import { waitFor } from "../wait-for.ts";
import { rounds } from "../rounds.ts";
import { canRun } from "./machine-needs.ts";
import { makeProcessRig, processPrograms, type ProcessRig } from "./process-rig.ts";

if (canRun("process runtime", [...processPrograms, "ip", "setpriv", "awk"]))
  describe("process runtime", () => {
    let rig: ProcessRig;
    let runtime: ContainerRuntime;
    beforeEach(() => {
      rig = makeProcessRig();
      runtime = rig.open();
    });
    afterEach(async () => {
      await runtime.close();
      await rig.dispose();
      expect(groupsLeft(rig)).toEqual([]);
    });

    const ended = (id: string): Promise<ContainerStatus> =>
      waitFor(`${id} has exited`, async () => {
        const status = (await runtime.list()).find((one) => one.id === id);
        return status?.phase === "exited" ? status : undefined;
      });
    const run = async (spec: ContainerSpec): Promise<void> => {
      await runtime.create(spec);
      await runtime.start(spec.id);
    };
    /** Runs a script to completion and returns its output. */
    const printed = async (
      script: string,
      changes: Partial<ContainerSpec> = {},
    ): Promise<readonly string[]> => {
      await run({ ...rig.spec("printer", ["/bin/sh", "-c", script]), ...changes });
      await ended("printer");
      const lines: string[] = [];
      const options = { follow: false, signal: new AbortController().signal };
      for await (const { text } of runtime.logs("printer", options)) lines.push(text);
      return lines;
    };

    test("a launcher that has just started is killed with its container", async () => {
      // Some rounds catch the launcher during exec, when /proc shows no arguments for it.
      for (let round = 0; round < rounds(15, 60); round += 1) {
        await runtime.create(rig.spec(`early-${round}`, ["/bin/sleep", "1000"]));
        await runtime.remove(`early-${round}`);
      }
      const early = new RegExp(`${rig.directory}/.*/early-`);
      const left = allPids().filter((pid) => early.test((argumentsOf(pid) ?? []).join(" ")));
      for (const pid of left) process.kill(pid, "SIGKILL");
      expect(left).toEqual([]);
    });

    test("a launcher that its arguments do not identify is killed with its container", async () => {
      // On a busy machine, /proc can show no arguments for as long as an exec takes.
      const name = `${rig.directory}-unidentified`;
      const running = () => allPids().filter((pid) => argumentsOf(pid)?.[0] === name);
      await runtime.close();
      runtime = rig.open({ launchCommand: ["/bin/bash", "-c", 'exec -a "$0" sleep 1000', name] });
      await runtime.create(rig.spec("slow", ["/bin/true"]));
      await waitFor("the launcher runs", async () => running()[0]);
      await runtime.remove("slow");
      const left = running();
      for (const pid of left) process.kill(pid, "SIGKILL");
      expect(left).toEqual([]);
    });

    test("environment, directory and user are as requested, and nothing is inherited from the agent", async () => {
      const lines = await printed("env; pwd; id -u; id -g; umask", {
        env: ["GREETING=hello world", "PATH=/usr/bin:/bin"],
        workingDirectory: "/usr",
        user: "daemon",
      });
      expect(lines).toContain("GREETING=hello world");
      expect(lines).toContain("HOSTNAME=rig");
      expect(lines).toContain("HOME=/usr/sbin");
      expect(lines.filter((line) => /^(_OCI|BUN_|MUSTER)/.test(line))).toEqual([]);
      expect(lines.slice(-4)).toEqual(["/usr", "1", "1", "0022"]);
    });

    test("signals, descriptors, session and stdin start in a clean state", async () => {
      const lines = await printed(
        "ulimit -Sn; grep -E '^(SigIgn|SigBlk|NoNewPrivs|CapBnd|CapEff)' /proc/self/status; readlink /proc/self/fd/0; " +
          "ls /proc/self/fd | wc -l; cut -d' ' -f1,6 /proc/$$/stat; cat | wc -c; cat /proc/self/oom_score_adj",
      );
      const text = lines.join("\n");
      expect(lines[0]).toBe("1024");
      expect(text).toMatch(/SigBlk:\s*0{16}/);
      expect(text).toMatch(/SigIgn:\s*0{16}/);
      expect(text).toMatch(/NoNewPrivs:\s*1/);
      expect(text).toMatch(/CapBnd:\s*00000000a80425fb/);
      expect(text).toMatch(/CapEff:\s*00000000a80425fb/);
      // Descriptors 0 to 2, and the one that ls has open on the directory.
      expect(lines).toContain("4");
      const [pid, session] = (lines.find((line) => /^\d+ \d+$/.test(line)) ?? "").split(" ");
      expect(session).toBe(pid ?? "");
      expect(lines.slice(-2)).toEqual(["0", "0"]);
    });

    test("limits are applied to the cgroup, and an OOM kill is detected", async () => {
      await runtime.create({
        ...rig.spec("hungry", ["awk", 'BEGIN { for (;;) s = s s "xxxxxxxx" }']),
        cpuMillis: 250,
        memoryBytes: 16 * 1024 * 1024,
        pids: 7,
      });
      const group = `${rig.options.cgroupParent}/hungry`;
      expect(limit("memory/memory.limit_in_bytes", "memory.max", group)).toBe("16777216");
      expect(limit("cpu/cpu.cfs_quota_us", "cpu.max", group).split(" ")[0]).toBe("25000");
      expect(limit("pids/pids.max", "pids.max", group)).toBe("7");
      await runtime.start("hungry");
      expect(await ended("hungry")).toMatchObject({ exitCode: 137, oomKilled: true });
    });

    test("the program and its exec sessions use the given network namespace", async () => {
      const name = basename(rig.directory);
      await Bun.$`ip netns add ${name}`.quiet();
      try {
        await run({
          ...rig.spec("netted", ["sleep", "1000"]),
          networkNamespace: `/run/netns/${name}`,
        });
        const session = await runtime.exec("netted", { args: ["ip", "-o", "link"], env: [] });
        let text = "";
        for await (const { data } of session.output) text += new TextDecoder().decode(data);
        expect(await session.exitCode).toBe(0);
        expect(text.trim().split("\n").length).toBe(1);
        expect(text).toContain("lo:");
        await runtime.remove("netted");
      } finally {
        await Bun.$`ip netns delete ${name}`.quiet();
      }
    });

    test("exec has a terminal with its size, another user, and the container's limits", async () => {
      await run({ ...rig.spec("box", ["sleep", "1000"]), env: ["BASE=1"] });
      const session = await runtime.exec("box", {
        args: ["/bin/sh", "-c", 'stty size; echo "$BASE$MORE"; id -u; cat /proc/self/cgroup'],
        env: ["MORE=2"],
        user: "daemon",
        terminal: { columns: 91, rows: 33 },
      });
      let text = "";
      for await (const { data } of session.output) text += new TextDecoder().decode(data);
      expect(text).toContain("33 91\r\n12\r\n1\r\n");
      expect(text).toContain(`${rig.options.cgroupParent}/box`);
      expect(await session.exitCode).toBe(0);
    });

    test("an uncaught SIGINT kills the program with exit code 130", async () => {
      await run(rig.spec("plain", ["sleep", "1000"]));
      await runtime.signal("plain", 2);
      expect((await ended("plain")).exitCode).toBe(130);
    });

    test("settings that need a root filesystem are rejected by name", async () => {
      const spec = rig.spec("x", ["sleep", "1"]);
      const files = [{ path: "/etc/x", content: "", mode: 0o644 }];
      expect((await refusal(runtime.create({ ...spec, files }))).message).toContain("does not support files");
      const missing = await refusal(runtime.create({ ...spec, workingDirectory: "/no/such" }));
      expect(missing.message).toContain("/no/such");
      const nobody = await refusal(runtime.create({ ...spec, user: "no-such-user" }));
      expect(nobody.message).toContain("on this machine");
      for (const { info } of [missing, nobody]) expect(info.code).toBe("bad-command");
    });

    test("a cgroup that was deleted while empty is recreated", async () => {
      await runtime.create({ ...rig.spec("late", ["sleep", "1000"]), pids: 9 });
      for (const path of groupsLeft(rig)) await Bun.$`rmdir ${path}/late`.quiet();
      await runtime.start("late");
      expect((await runtime.list())[0]).toMatchObject({ phase: "running" });
      expect(limit("pids/pids.max", "pids.max", `${rig.options.cgroupParent}/late`)).toBe("9");
    });

    test("capabilities are dropped and added by name", async () => {
      const effective = "grep -E '^Cap(Eff|Bnd)' /proc/self/status";
      const lines = await printed(effective, { capabilities: { add: ["NET_ADMIN"], drop: ["ALL"] } });
      expect(lines.map((line) => line.split(/\s+/)[1])).toEqual(["0000000000001000", "0000000000001000"]);
      const spec = { ...rig.spec("x", ["sleep", "1"]), capabilities: { add: ["NO_SUCH"], drop: [] } };
      expect((await refusal(runtime.create(spec))).message).toContain("NO_SUCH");
    });

    test("the requested ulimits apply, and a limit above the maximum is rejected", async () => {
      const lines = await printed("ulimit -Sn; ulimit -Hn; ulimit -Sc; ulimit -Hc", {
        ulimits: { nofile: "100:200", core: "0:unlimited" },
      });
      expect(lines).toEqual(["100", "200", "0", "unlimited"]);
      const spec = { ...rig.spec("x", ["sleep", "1"]), ulimits: { nofile: "unlimited:unlimited" } };
      await expect(runtime.create(spec)).rejects.toThrow("the limit nofile can be");
    });

    test("the log keeps the requested number of files", async () => {
      const directory = join(rig.options.root, "containers/printer");
      // A file that is full before the runtime has seen it is lost, so the program waits for the runtime.
      const seen = 'until grep -q "line $i$" "$LOG" && [ "$LOG" -ef "$LOG.kept" ]; do sleep 0.02; done';
      const lines = `i=0; while [ $i -lt 6000 ]; do i=$((i+1)); echo line $i; [ $((i % 500)) -ne 0 ] || ${seen}; done`;
      const kept = await printed(`LOG=${directory}/log; ${lines}`, {
        logs: { fileBytes: 64 * 1024, files: 3 },
      });
      expect(kept.at(-1)).toBe("line 6000");
      const files = readdirSync(directory).filter((name) => /^log(\.\d+)?$/.test(name));
      expect(files.toSorted()).toEqual(["log", "log.1", "log.2"]);
      expect(kept.length).toBeLessThan(6_000);
      expect(kept).toEqual(kept.map((_line, at) => `line ${6_000 - kept.length + at + 1}`));
    });

    test("conmon uses little memory, and the launcher has exited", async () => {
      await run(rig.spec("light", ["sleep", "1000"]));
      const directory = join(rig.options.root, "containers/light");
      const monitor = Number(readFileSync(join(directory, "conmon.pid"), "utf8"));
      const own = /^Pss:\s*(\d+) kB$/m.exec(readFileSync(`/proc/${monitor}/smaps_rollup`, "utf8"))?.[1];
      expect(Number(own)).toBeLessThan(2_048);
      const naming = readdirSync("/proc").filter(
        (pid) => /^\d+$/.test(pid) && commandOf(pid).includes(join(directory, "config.json")),
      );
      expect(naming.map(Number)).toEqual([monitor]);
    });
  });

function commandOf(pid: string): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, "utf8");
  } catch {
    return "";
  }
}

async function refusal(attempt: Promise<unknown>): Promise<RuntimeError> {
  try {
    await attempt;
  } catch (error) {
    if (error instanceof RuntimeError) return error;
    throw error;
  }
  throw new Error("expected a RuntimeError, and it succeeded");
}

/** Reads a cgroup file. cgroup v1 keeps it in the controller's own hierarchy. */
function limit(v1: string, v2: string, group: string): string {
  const [tree = "", file = ""] = v1.split("/");
  const path = existsSync("/sys/fs/cgroup/memory")
    ? join("/sys/fs/cgroup", tree, group, file)
    : join("/sys/fs/cgroup", group, v2);
  return readFileSync(path, "utf8").trim();
}

function groupsLeft(rig: ProcessRig): string[] {
  return ["", ...readdirSync("/sys/fs/cgroup")]
    .map((tree) => join("/sys/fs/cgroup", tree, rig.options.cgroupParent))
    .filter((path) => existsSync(path));
}
