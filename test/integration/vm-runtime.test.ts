/** Tests of `runtime: vm` with real guests. A boot is expensive, so the first group shares one guest, in order. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { constants } from "node:os";
import { basename, join } from "node:path";
import { ProcessGuard } from "../../src/adapters/runtimes/guard/process-guard.ts";
import { cgroupProcesses, readCgroupTree } from "../../src/adapters/runtimes/monitored/cgroups/cgroups.ts";
import { argumentsOf, sendSignal } from "../../src/linux/processes.ts";
import { ControlChannel } from "../../src/adapters/runtimes/vm/guest/control-channel.ts";
import { hostTool } from "../../src/adapters/runtimes/vm/host/host-tool.ts";
import { qemuVirtiofsd, standaloneVirtiofsd } from "../../src/adapters/runtimes/vm/host/virtiofsd-program.ts";
import { copyFromGuest } from "../../src/adapters/runtimes/vm/sessions/guest-copy.ts";
import { SessionPool } from "../../src/adapters/runtimes/vm/sessions/session-pool.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { runProgram } from "../../src/linux/run-program.ts";
import { defined } from "../../src/model/assert.ts";
import type { ExecRequest, ExecSession } from "../../src/model/container/exec.ts";
import type { ContainerRuntime, ContainerSpec, ContainerStatus } from "../../src/ports/container-runtime.ts";
import { gather, pieces } from "../contract/container-streams-suite.ts";
import { rejection } from "../contract/runtime-rejection.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { canRun } from "./machine-needs.ts";
import { musterCommand } from "./muster-command.ts";
import { silentLogger } from "./oci-rig.ts";
import { execShell, logOf, makeVmRig, resultOf, untilLogged, vmPrograms, type VmRig } from "./vm-rig.ts";

const mebibyte = 2 ** 20;
const { SIGTERM, SIGKILL } = constants.signals;

describe.skipIf(!canRun("the VM runtime", [...vmPrograms, "catatonit"]))("the VM runtime", () => {
  let rig: VmRig;
  let runtime: ContainerRuntime;
  const namespace = (side: string): string => `${basename(rig.directory)}-${side}`;
  const onHost = (path: string): string => join(rig.directory, path);
  const spec = (id: string, script: string, changes: Partial<ContainerSpec> = {}): ContainerSpec => ({
    ...rig.spec(id, ["/bin/sh", "-c", script]),
    memoryBytes: 48 * mebibyte,
    ...changes,
  });
  const run = async (container: ContainerSpec): Promise<void> => {
    await runtime.create(container);
    await runtime.start(container.id);
  };
  const exited = (id: string): Promise<ContainerStatus> =>
    waitFor(`${id} exits`, async () =>
      (await runtime.list()).find((one) => one.id === id && one.phase === "exited"),
    );
  const restartAgent = async (): Promise<void> => {
    await runtime.close();
    runtime = rig.open();
  };
  /** Returns the shell of the guest's own root user, outside the container. */
  const guestShell = (id: string): ControlChannel =>
    new ControlChannel(onHost(`vm/containers/${id}/run`), new SystemClock());
  const pidsOf = (id: string, program = ""): readonly number[] =>
    cgroupProcesses(readCgroupTree(), `${rig.options.cgroupParent}/${id}`).filter((pid) =>
      basename(argumentsOf(pid)[0] ?? "").startsWith(program),
    );
  const qemuPid = (id: string): number => defined(pidsOf(id, "qemu")[0], "QEMU in the container's cgroup");
  const get = (url: string): Promise<string> =>
    waitFor(`${url} responds`, async () => {
      const wget = ["ip", "netns", "exec", namespace("client"), "busybox", "wget", "-Y", "off", "-qO-", url];
      return (await runProgram(wget, { timeoutMs: 20_000 })).stdout || undefined;
    });

  beforeAll(async () => {
    rig = await makeVmRig();
    runtime = rig.open();
    for (const side of ["replica", "client"]) await hostTool(["ip", "netns", "add", namespace(side)]);
    const configure = (host: number): string =>
      `address add 10.9.0.${host}/24 dev eth0\naddress add fd09::${host}/64 dev eth0 nodad\nlink set eth0 up\n`;
    const pair = `link add eth0 type veth peer name eth0 netns ${namespace("client")}\n`;
    await hostTool(["ip", "-n", namespace("replica"), "-batch", "-"], pair + configure(2));
    await hostTool(["ip", "-n", namespace("client"), "-batch", "-"], configure(1));
  });
  afterAll(async () => {
    await runtime.close();
    await rig.dispose();
    for (const side of ["replica", "client"]) await hostTool(["ip", "netns", "delete", namespace(side)]);
    expect(readFileSync("/proc/self/mountinfo", "utf8")).not.toContain(rig.directory);
  });

  describe("a server", () => {
    const secret = {
      path: "/secret",
      content: "it's $(secret) ä\n",
      mode: 0o400,
      owner: "alice",
      secret: true,
    } as const;
    const nested = { path: "/data/nested", content: "nested\n", mode: 0o444 };
    const shared = (): Partial<ContainerSpec> => ({
      networkNamespace: `/run/netns/${namespace("replica")}`,
      imageVolumes: ["/kept"],
    });
    const output = async (script: string): Promise<string> =>
      (await execShell(runtime, "web", script)).stdout;
    const open = (script: string, changes: Partial<ExecRequest> = {}): Promise<ExecSession> =>
      runtime.exec("web", { args: ["/bin/sh", "-c", script], env: [], ...changes });

    beforeAll(async () => {
      for (const name of ["data,1", "fixed"]) mkdirSync(onHost(name));
      writeFileSync(onHost("file"), "bound\n");
      // devmem writes to /dev/mem through a shared mapping, and does not flush it.
      const lastWrites = "seq 30000 >/data/last; ln -s /data/last /dev/mem; busybox devmem 0 8 0x58";
      const script = `trap 'seq 30000; echo last >&2; ${lastWrites}; exit 7' TERM
        httpd -h /etc; httpd -p 0.0.0.0:81; httpd -p 127.0.0.1:82; echo up >/dev/stdout; sleep 9999 & wait`;
      await run(
        spec("web", script, {
          ...shared(),
          pids: 20,
          init: true,
          sysctls: { "net.core.somaxconn": "77" },
          files: [secret, nested],
          mounts: [
            { kind: "bind", source: onHost("data,1"), target: "/data", readOnly: false, isVolume: true },
            { kind: "bind", source: onHost("fixed"), target: "/fixed", readOnly: true },
            { kind: "bind", source: onHost("file"), target: "/file", readOnly: false },
            { kind: "tmpfs", target: "/scratch", sizeBytes: mebibyte },
          ],
        }),
      );
      await untilLogged(runtime, "web", "up");
    });

    test("responds on IPv4 and IPv6, and reports its listening sockets", async () => {
      for (const host of ["10.9.0.2", "[fd09::2]"])
        expect(await get(`http://${host}/hostname`)).toBe("rig\n");
      await waitFor("the guest lists its sockets", async () =>
        Bun.deepEquals(await runtime.listeners?.("web"), [
          { port: 81, protocol: "tcp", families: ["ipv4"] },
          { port: 80, protocol: "tcp", families: ["ipv4", "ipv6"] },
        ]),
      );
    });

    test("has the spec's files, mounts and settings", async () => {
      const script = `cat /file /data/nested /proc/sys/net/core/somaxconn /proc/1/comm; hostname; stat -c '%U %a' /secret
        stat -fc %T /scratch; echo kept >/kept/file; echo new >/data/new; chown 12 /data/new`;
      expect(await output(script)).toBe("bound\nnested\n77\ninit\nrig\nalice 400\ntmpfs\n");
      expect(statSync(onHost("data,1/new")).uid).toBe(12);
      expect(await Bun.file(`${await runtime.imageVolumeDirectory("web", "/kept")}/file`).text()).toBe(
        "kept\n",
      );
    });

    test("the guest's root user cannot write to a read-only mount or create a device node", async () => {
      await guestShell("web").run(
        "! touch /v/new && for share in /v/*/; do touch $share/root; mknod $share/null c 1 3; done; :",
      );
      expect(readdirSync(onHost("fixed"))).toEqual([]);
      expect(readdirSync(onHost("data,1")).toSorted()).toEqual(["nested", "new", "root"]);
    });

    test("the guest's kernel leaves the program its memory", async () => {
      const kibibytes = await output("busybox awk '/MemAvailable/ { print $2 }' /proc/meminfo");
      expect(1024 * Number(kibibytes)).toBeGreaterThan(48 * mebibyte);
    });

    test("QEMU has no privileges, and does not see the host's files", () => {
      const qemu = `/proc/${qemuPid("web")}`;
      expect(readFileSync(`${qemu}/status`, "utf8")).toMatch(
        /Uid:\t\d{9}.*CapBnd:\t0+\n.*NoNewPrivs:\t1\nSeccomp:\t2/s,
      );
      for (const path of ["/etc/passwd", rig.directory])
        expect(existsSync(`${qemu}/root${path}`)).toBe(false);
      expect(statSync(`${qemu}/cwd`).mode & 0o022).toBe(0);
    });

    test("exec passes binary input and output, stderr, the user and the exit code", async () => {
      const bytes = randomBytes(2 * mebibyte);
      const session = await open("cat; id -u >/dev/stderr; exit 3", { user: "alice" });
      const result = resultOf(session, "latin1");
      await session.write(bytes);
      await session.closeInput();
      const { stdout, ...rest } = await result;
      expect(rest).toEqual({ stderr: "1000\n", exitCode: 3 });
      expect(stdout === bytes.toString("latin1")).toBe(true);
      expect((await execShell(runtime, "web", "", { args: ["missing"] })).exitCode).toBe(127);
    });

    test("exec with a terminal follows resizes and Ctrl-C", async () => {
      const session = await open("while :; do stty size; sleep 0.3; done", {
        terminal: { rows: 50, columns: 132 },
      });
      await readUntil(session, "50 132\r\n");
      session.resize(90, 30);
      await readUntil(session, "30 90\r\n");
      await session.write(Uint8Array.of(3));
      expect((await resultOf(session)).exitCode).toBe(130);
    });

    test("an agent restart kills an exec instead of ending its input, and frees its ports", async () => {
      await readUntil(await open("echo $$ >/tmp/pid; echo reading; cat; touch /data/committed"), "reading");
      await restartAgent();
      // The guest's init may reap an orphan only at its next command. A zombie has no working directory.
      const next = await open(
        "while [ -e /proc/$(cat /tmp/pid)/cwd ]; do sleep 0.1; done; echo gone; exec sleep 999",
      );
      await readUntil(next, "gone");
      next.kill();
      expect(await next.exitCode).toBe(137);
      expect(existsSync(onHost("data,1/committed"))).toBe(false);
    });

    test("cp renames a directory, overwrites a bound file, and refuses bad paths", async () => {
      const name = `${"long ".repeat(30)}'ä'`;
      const archive = async (path: string) => pieces(await new Bun.Archive({ [path]: "copied\n" }).bytes());
      await runtime.copyIn("web", "/scratch/it's", await archive(`top/${name}`));
      const files = await new Bun.Archive(await gather(await runtime.copyOut("web", "/scratch"))).files();
      expect(await files.get(`scratch/it's/${name}`)?.text()).toBe("copied\n");
      await runtime.copyIn("web", "/file", await archive("other"));
      expect(readFileSync(onHost("file"), "utf8")).toBe("copied\n");
      expect((await rejection(runtime.copyOut("web", "/nothing"))).message).toEndWith("there is no /nothing");
      expect((await rejection(runtime.copyIn("web", "/fixed", await archive("a")))).message).toContain(
        "Read-only",
      );
    });

    test("a copy that is abandoned before its first read ends its session", async () => {
      await output("busybox truncate -s 1G /tmp/large");
      const clock = new SystemClock();
      const sessions = new SessionPool(onHost("vm/containers/web/run"), guestShell("web"), clock);
      const expired = {
        now: () => 0,
        at: (_time: number, action: () => void) => clock.at(clock.now(), action),
      };
      await copyFromGuest(sessions, { id: "web", path: "/tmp/large" }, expired);
      await waitFor("tar is gone", async () => !(await guestShell("web").run("ps")).includes("tar c"));
    });

    test("limit hits and usage are the program's, and an idle program uses no CPU time", async () => {
      await output(
        "dd if=/dev/zero of=/dev/null bs=90M count=1; for i in $(seq 20); do sleep 999 & echo $! >>/tmp/pids; done",
      );
      await guestShell("web").run("kill -9 $(pidof sleep | tr ' ' '\\n' | sort -n | tail -n +2)");
      await waitFor("both limits count a hit", async () =>
        Object.values(await runtime.limitCounts("web")).every((hits) => hits > 0),
      );
      expect(await runtime.usage()).toMatchObject([{ memoryLimitBytes: 48 * mebibyte }]);
      expect(await runtime.cpuMicros("web")).toBeGreaterThan(0);
      await waitFor(
        "the CPU time stands still",
        async () => (await runtime.cpuMicros("web")) === (await runtime.cpuMicros("web")),
      );
    });

    test("a rewrite during a freeze arrives after the thaw", async () => {
      const content = `${secret.content.repeat(9_000)}end`;
      await runtime.freeze("web");
      await runtime.rewrite("web", 0, { ...secret, content });
      await restartAgent();
      await runtime.thaw("web");
      await runtime.rewrite("web", 1, { ...nested, content: "new" });
      await waitFor(
        "both files are new",
        async () => (await output("cat /secret /data/nested")) === `${content}new`,
      );
    });

    test("a wrong clock is corrected", async () => {
      const startSeconds = Date.now() / 1_000;
      await guestShell("web").run("date -s @1000000000");
      await waitFor("the clock is right", async () => {
        await runtime.limitCounts("web");
        const seconds = Number(await guestShell("web").run("echo $EPOCHSECONDS"));
        return seconds >= startSeconds - 2 && seconds <= Date.now() / 1_000 + 2;
      });
    });

    test("a signal ends the program, with its exit code, all its output and its last writes", async () => {
      await runtime.signal("web", SIGTERM);
      expect(await exited("web")).toMatchObject({ exitCode: 7, oomKilled: false });
      expect(await logOf(runtime, "web")).toHaveLength(30_002);
      expect(readFileSync(onHost("data,1/last"), "utf8")).toMatch(/^X\n2\n[\d\n]+\n30000\n$/);
      await waitFor("virtiofsd exits too", () => pidsOf("web").length === 0);
      expect((await exited("web")).message).toBeUndefined();
      expect((await gather(await runtime.copyOut("web", "/data/new"))).length).toBeGreaterThan(0);
      expect((await rejection(runtime.copyOut("web", "/etc"))).message).toContain(
        "only files in its volumes",
      );
    });

    test.if(isLong)(
      "a replacement has the network and the image's volumes, reads stdin, and reports an OOM kill",
      async () => {
        const script = "httpd -h /kept; cat; exec dd if=/dev/zero of=/dev/null bs=90M";
        await runtime.create(
          spec("next", script, { ...shared(), replaces: "web", stdin: true, hasOneCaller: true }),
        );
        const session = await runtime.attach("next");
        await session.write(Buffer.from("early\n"));
        await runtime.start("next");
        expect(await get("http://10.9.0.2/file")).toBe("kept\n");
        await session.closeInput();
        expect(await resultOf(session)).toEqual({ stdout: "early\n", stderr: "", exitCode: 137 });
        expect((await exited("next")).oomKilled).toBe(true);
      },
    );
  });

  test.if(isLong)(
    "a program with a terminal gets its size and input, and a kernel panic is reported",
    async () => {
      await runtime.create(
        spec("shell", 'stty size; read -r line; echo "got $line"; while sleep 0.3; do stty size; done', {
          terminal: true,
          stdin: true,
        }),
      );
      const session = await runtime.attach("shell", { terminal: { rows: 40, columns: 100 } });
      await runtime.start("shell");
      expect(await readUntil(session, "\n")).toBe("40 100\r\n");
      await session.write(Buffer.from("typed\r"));
      expect(await readUntil(session, "got typed\r\n")).toStartWith("typed\r\ngot typed\r\n");
      session.resize(70, 20);
      await readUntil(session, "20 70");
      await guestShell("shell").post("echo c >/proc/sysrq-trigger");
      expect(await exited("shell")).toMatchObject({
        exitCode: 255,
        message: expect.stringContaining("panicked"),
      });
      expect((await logOf(runtime, "shell")).join()).toContain("Kernel panic");
    },
  );

  test("a boot that an agent restart interrupts leaves a partly created container", async () => {
    const first = runtime;
    const creating = rejection(first.create(spec("partial", "true")));
    await waitFor("QEMU runs", () => guestShell("partial").isConnected);
    const pid = qemuPid("partial");
    process.kill(pid, "SIGSTOP");
    runtime = rig.open();
    expect((await runtime.list()).find(({ id }) => id === "partial")).toMatchObject({
      phase: "unknown",
      isUnbegun: true,
    });
    await runtime.remove("partial");
    await creating;
    await first.close();
    expect(argumentsOf(pid)).toEqual([]);
  });

  test("an aborted create stops its boot, and leaves nothing", async () => {
    const abort = new AbortController();
    const creating = rejection(runtime.create(spec("aborted", "true"), abort.signal));
    await waitFor("QEMU runs", () => guestShell("aborted").isConnected);
    abort.abort();
    await creating;
    expect([pidsOf("aborted"), existsSync(onHost("vm/containers/aborted"))]).toEqual([[], false]);
  });

  describe.skipIf(!isLong)("in the long run", () => {
    const runWriter = async (id: string): Promise<void> => {
      await run(
        spec(id, "while echo >>/kept/file; do echo wrote; sleep 1; done", { imageVolumes: ["/kept"] }),
      );
      await untilLogged(runtime, id, "wrote");
    };

    test("a VM whose virtiofsd dies is killed, even while no agent runs", async () => {
      await runWriter("orphan");
      await runtime.close();
      for (const pid of pidsOf("orphan", "virtiofsd")) sendSignal(pid, SIGKILL);
      await waitFor("the VM is gone", () => pidsOf("orphan").length === 0);
      runtime = rig.open();
      expect(await exited("orphan")).toMatchObject({
        exitCode: 137,
        message: expect.stringContaining("virtiofsd"),
      });
    });

    test.if(existsSync(qemuVirtiofsd) && !existsSync(standaloneVirtiofsd))(
      "with QEMU's old virtiofsd, a running VM continues, and a new one can have only read-only mounts",
      async () => {
        await runWriter("older");
        const guestDirectory = onHost("old-guest");
        mkdirSync(guestDirectory);
        symlinkSync(join(rig.options.guestDirectory, "kernel"), join(guestDirectory, "kernel"));
        await runtime.close();
        runtime = rig.open({ guestDirectory });
        mkdirSync(onHost("old-mount"));
        writeFileSync(onHost("old-mount/file"), "read\n");
        const reader = (readOnly: boolean): ContainerSpec =>
          spec("reader", "cat /data/file", {
            mounts: [{ kind: "bind", source: onHost("old-mount"), target: "/data", readOnly }],
          });
        for (const refused of [reader(false), spec("reader", "true", { imageVolumes: ["/kept"] })])
          expect(await runtime.create(refused).catch(String)).toContain("run muster vm prepare");
        await run(reader(true));
        await untilLogged(runtime, "reader", "read");
        expect(await runtime.list()).toContainEqual(
          expect.objectContaining({ id: "older", phase: "running" }),
        );
        for (const id of ["older", "reader"]) await runtime.remove(id);
        await restartAgent();
      },
    );

    test("the guard kills a VM and its virtiofsd when the lease expires", async () => {
      const command = [...musterCommand, "internal-guard"];
      const guard = new ProcessGuard(
        { log: silentLogger },
        {
          pathPrefix: onHost("run."),
          command,
          cgroupParent: rig.options.cgroupParent,
        },
      );
      await runWriter("leased-0");
      await guard.hold("leased", guard.now() + 1_000);
      await guard.close();
      await waitFor("the VM is gone", () => pidsOf("leased-0").length === 0);
      expect((await exited("leased-0")).exitCode).toBe(137);
    });

    test("a CPU limit gives several CPUs, sessions are limited, and a killed QEMU ends them all", async () => {
      await run(spec("wide", "nproc; exec sleep 999", { cpuMillis: 1_500 }));
      await untilLogged(runtime, "wide", String(Math.min(2, navigator.hardwareConcurrency)));
      const open = (): Promise<ExecSession> => runtime.exec("wide", { args: ["cat"], env: [] });
      const sessions = await Promise.all([open(), open(), open(), open()]);
      expect((await rejection(open())).message).toContain("4 exec and cp sessions");
      expect((await execShell(runtime, "wide", "true")).exitCode).toBe(0);
      process.kill(qemuPid("wide"), SIGKILL);
      expect(await exited("wide")).toMatchObject({ exitCode: 137, oomKilled: false });
      for (const session of sessions) expect(await session.exitCode).toBe(137);
    });

    test("a guest that floods the control channel blocks neither usage nor a kill", async () => {
      await run(spec("noisy", "exec sleep 999"));
      await guestShell("noisy").post("yes");
      expect((await runtime.usage()).map(({ id }) => id)).toContain("noisy");
      for (const signal of [SIGTERM, SIGKILL]) await runtime.signal("noisy", signal);
      expect((await exited("noisy")).exitCode).toBe(137);
    });

    test("a program is killed over its disk limit, but deleted files do not count", async () => {
      const write = "dd if=/dev/zero of=/big bs=1M conv=fsync";
      const script = `for i in 1 2 3 4; do ${write} count=8; rm /big; done; echo within; ${write} count=30; sleep 999`;
      await run(spec("full", script, { ephemeralBytes: 20 * mebibyte }));
      expect((await exited("full")).message).toContain("over its limit of 20.0 MiB");
      expect(await logOf(runtime, "full")).toContain("within");
    });

    test.each([false, true])("a reader that starts late gets all output (terminal: %p)", async (terminal) => {
      const id = `late-${terminal}`;
      await runtime.create(
        spec(id, "head -c 3000000 /dev/zero >/dev/stdout", {
          ...(terminal ? { terminal } : {}),
          user: "alice",
          readOnlyRoot: true,
        }),
      );
      const session = await runtime.attach(id);
      await runtime.start(id);
      await waitFor("output piles up", () => statSync(onHost(`vm/containers/${id}/log`)).size > mebibyte);
      const { stdout, exitCode } = await resultOf(session);
      expect([stdout.length, exitCode]).toEqual([3_000_000, 0]);
    });
  });
});

async function readUntil(session: ExecSession, wanted: string): Promise<string> {
  let text = "";
  for await (const { data } of session.output)
    if ((text += Buffer.from(data).toString()).includes(wanted)) return text;
  throw new Error(`the session ended without ${JSON.stringify(wanted)}: ${text}`);
}
