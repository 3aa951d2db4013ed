/**
 * Tests of what a container spec allows and denies, observed from inside containers of every installed OCI
 * runtime.
 */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import {
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  statfsSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { stagingDirectory } from "../../src/adapters/runtimes/oci/mounts/staging.ts";
import type { ExecSession } from "../../src/model/container/exec.ts";
import {
  type ContainerRuntime,
  RuntimeError,
  type ContainerSpec,
  type ContainerStatus,
} from "../../src/ports/container-runtime.ts";
import { isLong, rounds } from "../rounds.ts";
import { backgroundCleanup } from "../contract/background-cleanup.ts";
import { rejection } from "../contract/runtime-rejection.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, containerPrograms, ociProgramsOfRun } from "./machine-needs.ts";
import { makeOciRig, type OciRig, runtimeState } from "./oci-rig.ts";

const forever = ["/bin/sleep", "100000"];
/** httpd goes into the background once it listens, and fails if it cannot. */
const listenOnPort80 = "httpd -p 80 && echo listened";

async function dispose(rig: OciRig, runtime: ContainerRuntime): Promise<void> {
  await runtime.close();
  await rig.dispose();
  expect(readFileSync("/proc/self/mounts", "utf8")).not.toContain(rig.directory);
  expect(existsSync(dirname(stagingDirectory(join(rig.options.root, "containers/any"))))).toBe(false);
}

for (const program of ociProgramsOfRun()) {
  /** gVisor runs its own kernel in each container, which exposes less. */
  const isSandbox = program === "runsc";
  const what = `confinement with ${program}`;
  describe.if(canRun(what, [...containerPrograms, program]))(what, () => {
    /** A test of something that Muster does before any runtime starts. Only the long run repeats it for each runtime. */
    const testOnce = test.if(isLong || program === "runc");
    let rig: OciRig;
    let runtime: ContainerRuntime;

    beforeEach(() => {
      rig = makeOciRig();
      runtime = rig.open({ runtimePaths: [program] });
    });
    const cleanUp = backgroundCleanup();
    afterEach(() => cleanUp(() => dispose(rig, runtime)));

    const start = async (spec: ContainerSpec): Promise<void> => {
      await runtime.create(spec);
      await runtime.start(spec.id);
    };
    const ended = (id: string): Promise<ContainerStatus> =>
      waitFor(`${id} has exited`, async () => {
        const status = (await runtime.list()).find((each) => each.id === id);
        return status?.phase === "exited" || status?.phase === "unknown" ? status : undefined;
      });
    let scripts = 0;
    /** Runs a shell script in its own container and returns its output. */
    const outputOf = async (script: string, changes: Partial<ContainerSpec> = {}): Promise<string> => {
      // gVisor names an abstract socket after the id, so the id must differ from those of other test processes.
      const id = `script-${process.pid}-${(scripts += 1)}`;
      await start({ ...rig.spec(id, ["/bin/sh", "-c", `{ ${script}\n} 2>&1`]), ...changes });
      await ended(id);
      const options = { follow: false, signal: new AbortController().signal };
      let text = "";
      for await (const line of runtime.logs(id, options)) text += `${line.text}\n`;
      return text;
    };
    const createError = async (changes: Partial<ContainerSpec>): Promise<RuntimeError> => {
      const error = await rejection(runtime.create({ ...rig.spec("refused", forever), ...changes }));
      expect((await runtime.list()).filter(({ id }) => id === "refused")).toEqual([]);
      return error;
    };
    const directory = (name: string): string => {
      const path = join(rig.directory, name);
      mkdirSync(path, { recursive: true });
      return path;
    };
    const held = "busybox grep -E '^Cap(Eff|Bnd):' /proc/self/status";

    // Lowering oom_score_adj requires CAP_SYS_RESOURCE, which root does not always have.
    for (const [own, inside] of [
      ["-500", "0"],
      ["300", "300"],
    ] as const)
      test.if(!isSandbox && (own !== "-500" || canLowerOomScore()))(
        `an agent with oom_score_adj ${own} starts containers with ${inside}`,
        async () => {
          const path = "/proc/self/oom_score_adj";
          const before = readFileSync(path, "utf8");
          writeFileSync(path, own);
          try {
            const guarded = rig.open({ runtimePaths: [program] });
            const spec = rig.spec("guarded", ["/bin/busybox", "cat", path]);
            await guarded.create(spec);
            await guarded.start(spec.id);
            await ended(spec.id);
            const lines = await Array.fromAsync(
              guarded.logs(spec.id, { follow: false, signal: new AbortController().signal }),
            );
            expect(lines.map(({ text }) => text)).toEqual([inside]);
            await guarded.close();
          } finally {
            writeFileSync(path, before);
          }
        },
      );

    describe("the init process", () => {
      test("runs as PID 1, reaps orphans and forwards the exit code", async () => {
        const tree = await outputOf("busybox cat /proc/1/cmdline | busybox tr '\\0' ' '; echo $(($$ > 1))", {
          init: true,
        });
        expect(tree).toMatch(/^\/dev\/init -- \/bin\/sh -c .* 1\n$/s);
        // The orphan stays in /proc as a zombie until the init has reaped it.
        const zombies = `orphan=$(sleep 0.1 >/dev/null & echo $!); while [ -e /proc/$orphan ]; do sleep 0.05; done; busybox ps -o pid,stat,comm | busybox grep -c ' Z' || true`;
        expect(await outputOf(zombies, { init: true, readOnlyRoot: true, user: "1000" })).toBe("0\n");
        await start({ ...rig.spec("code", ["/bin/sh", "-c", "exit 7"]), init: true });
        expect(await ended("code")).toMatchObject({ exitCode: 7 });
      });

      test("forwards the stop signal", async () => {
        const waits = "trap 'echo bye; exit 3' TERM; echo up; while :; do busybox sleep 0.05; done";
        const spec = { ...rig.spec("asked", ["/bin/sh", "-c", waits]), init: true as const };
        await start(spec);
        const options = { follow: true, signal: new AbortController().signal };
        for await (const { text } of runtime.logs("asked", options)) {
          if (text === "up") await runtime.signal("asked", 15);
          if (text === "bye") break;
        }
        expect(await ended("asked")).toMatchObject({ exitCode: 3 });
      });
    });

    describe("privileges", () => {
      test("capabilities can be added and dropped, including all of them", async () => {
        const added = await outputOf(held, { capabilities: { add: ["NET_ADMIN"], drop: ["MKNOD"] } });
        // gVisor drops CAP_NET_RAW by default.
        expect(added).toMatch(isSandbox ? /CapEff:\s*00000000a00415fb/ : /CapEff:\s*00000000a00435fb/);
        const none = await outputOf(`${held}; busybox chown 1 /tmp || echo refused`, {
          capabilities: { add: [], drop: ["ALL"] },
        });
        expect(none).toMatch(/CapBnd:\s*0000000000000000/);
        expect(none).toContain("refused");
      });

      test("adding ALL grants the agent's capabilities and allows mounting", async () => {
        const all = await outputOf(`${held}; mount -t tmpfs none /tmp && echo mounted`, {
          capabilities: { add: ["ALL"], drop: [] },
        });
        const own = /^CapEff:\s*(\S+)$/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1];
        if (!isSandbox) expect(all).toContain(`CapEff:\t${own}`);
        expect(all).toContain("mounted");
      });

      test("an unknown capability is rejected before anything is created", async () => {
        const error = await createError({ capabilities: { add: ["FLY"], drop: [] } });
        expect(error.info.code).toBe("bad-spec");
        expect(error.message).toContain("FLY");
      });

      test.if(!isSandbox)("setuid programs gain no privileges unless allowed", async () => {
        const script = "busybox grep NoNewPrivs /proc/self/status";
        expect(await outputOf(script)).toMatch(/NoNewPrivs:\s1/);
        expect(await outputOf(script, { allowNewPrivileges: true })).toMatch(/NoNewPrivs:\s0/);
      });

      test("the open file limit starts low and can be raised, and the primary group is a supplementary group", async () => {
        const script = "ulimit -Sn; ulimit -Sn 4096 && ulimit -Sn; busybox grep Groups /proc/self/status";
        const text = await outputOf(script, { user: "568:568" });
        expect(text.split(/\s+/).slice(0, 4)).toEqual(["1024", "4096", "Groups:", "568"]);
      });

      test("any container user can bind ports below 1024", async () => {
        expect(await outputOf(listenOnPort80, { user: "1000" })).toContain("listened");
      });
    });

    describe("the filesystem", () => {
      test("a read-only root still allows writes to tmpfs", async () => {
        const text = await outputOf(
          "echo x > /new || echo root refused; echo x >> /etc/hosts || echo hosts refused; echo x > /run/y && echo run written; echo x > /dev/shm/z && echo shm written; busybox df -k /run | busybox tail -n 1; mount | busybox grep ' /run '",
          { readOnlyRoot: true, mounts: [{ kind: "tmpfs", target: "/run", sizeBytes: 1024 * 1024 }] },
        );
        expect(text).toContain("root refused");
        expect(text).toContain("hosts refused");
        expect(text).toContain("run written");
        expect(text).toContain("shm written");
        expect(text).toMatch(/ 1024 /);
        expect(text).toMatch(isSandbox ? /noexec/ : /nosuid,nodev,noexec/);
      });

      test("only a tmpfs with exec can run its files", async () => {
        const tmpfs = { kind: "tmpfs", sizeBytes: 0 } as const;
        const script =
          "for d in /plain /open; do echo '#!/bin/sh' >$d/run; busybox chmod +x $d/run; $d/run 2>/dev/null && echo $d; done";
        const mounts = [
          { ...tmpfs, target: "/plain" },
          { ...tmpfs, target: "/open", exec: true },
        ] as const;
        expect(await outputOf(script, { mounts })).toBe("/open\n");
      });

      test("a tmpfs is writable by every user, even over a directory of the image", async () => {
        const memory = ["/new", "/root", "/tmp"].map(
          (target) => ({ kind: "tmpfs", target, sizeBytes: 0 }) as const,
        );
        const script = "for d in /new /root /tmp; do echo x > $d/file && busybox stat -c '%a %n' $d; done";
        expect(await outputOf(script, { user: "1000", mounts: memory })).toBe(
          "1777 /new\n1777 /root\n1777 /tmp\n",
        );
      });

      test("host directories and files can be mounted writable or read-only, including submounts", async () => {
        const data = directory("data");
        const plain = directory("plain");
        writeFileSync(join(plain, "one"), "1\n");
        const mount = (source: string, target: string, readOnly: boolean) =>
          ({ kind: "bind", source, target, readOnly }) as const;
        const text = await outputOf(
          [
            "echo kept > /data/file",
            "cat /ro/one",
            "echo x > /ro/two || echo ro refused",
            "cat /one",
            "echo x > /sys-ro/self/comm || echo below refused",
          ].join("; "),
          {
            mounts: [
              mount(data, "/data", false),
              mount(plain, "/ro", true),
              mount(join(plain, "one"), "/one", true),
              mount("/proc", "/sys-ro", true),
            ],
          },
        );
        expect(readFileSync(join(data, "file"), "utf8")).toBe("kept\n");
        expect(text).toBe("1\n" + text.slice(2));
        expect(text).toContain("ro refused");
        expect(text).toContain("below refused");
        expect(existsSync(join(plain, "two"))).toBe(false);
      });

      test("a missing source, a system target and a duplicate target are rejected with a message", async () => {
        const bind = (source: string, target: string) =>
          [{ kind: "bind", source, target, readOnly: false }] as const;
        const missing = await createError({ mounts: bind("/no/such/place", "/data") });
        expect(missing.info.code).toBe("bad-spec");
        expect(missing.message).toContain("/no/such/place");
        for (const target of ["/", "/proc", "/proc/sys", "/sys/kernel", "relative", "/a/../proc", "/dev"])
          expect((await createError({ mounts: bind("/tmp", target) })).info.code).toBe("bad-spec");
        const twice = [...bind("/tmp", "/data"), { kind: "tmpfs", target: "/data", sizeBytes: 0 }] as const;
        expect((await createError({ mounts: twice })).message).toContain("/data");
      });

      test("symlinks in the image cannot redirect a mount or file outside the root", async () => {
        const outside = directory("outside");
        const source = directory("source");
        writeFileSync(join(source, "secret"), "s\n");
        const layer = directory("links");
        symlinkSync(`../../../../../../../../../../../..${outside}`, join(layer, "up"));
        symlinkSync(outside, join(layer, "straight"));
        const changes: Partial<ContainerSpec> = {
          layers: [rig.layer, layer],
          mounts: [{ kind: "bind", source, target: "/up/data", readOnly: false }],
          files: [{ path: "/straight/conf", content: "inside\n", mode: 0o644 }],
        };
        // For dangling symlinks, runc creates the missing target inside the root, and crun fails.
        if (program === "crun") expect((await createError(changes)).info.code).toBe("failed");
        else expect(await outputOf("cat /up/data/secret /straight/conf", changes)).toBe("s\ninside\n");
        expect(readdirSync(outside)).toEqual([]);
      });

      test("declared files have their content and mode, are read-only, and can replace generated files", async () => {
        const text = await outputOf(
          "cat /etc/app/a.conf; busybox stat -c '%a %u' /etc/app/a.conf /run.sh; /run.sh; echo x > /run.sh || echo refused; cat /etc/hosts",
          {
            files: [
              { path: "/etc/app/a.conf", content: "a = ü\n", mode: 0o640 },
              { path: "/run.sh", content: "#!/bin/sh\necho ran\n", mode: 0o755 },
              { path: "/etc/hosts", content: "127.0.0.9 mine\n", mode: 0o644 },
            ],
          },
        );
        expect(text).toContain("a = ü\n640 0\n755 0\nran\n");
        expect(text).toContain("refused");
        expect(text).toContain("127.0.0.9 mine");
        expect(text).not.toContain("localhost");
      });

      test("a declared file belongs to the owner in the spec, or else to the container's user", async () => {
        const file = { path: "/mine", content: "secret\n", mode: 0o400 };
        const named = { ...file, path: "/named", owner: "alice:1234" };
        const changes = { user: "alice", files: [file, named, { ...file, path: "/roots", owner: "0" }] };
        const script =
          "busybox stat -c '%u %g' /mine /named; cat /mine; cat /roots 2>/dev/null || echo refused";
        for (const more of isSandbox ? [{}] : [{}, { userNamespace: true }])
          expect(await outputOf(script, { ...changes, ...more })).toBe(
            "1000 1001\n1000 1234\nsecret\nrefused\n",
          );
        const wrong = await createError({ files: [{ ...file, owner: "no-one" }] });
        expect(wrong.message).toContain('invalid owner of the file /mine: no user "no-one"');
      });

      describe("volumes that the image declares", () => {
        /** Creates a layer with such a directory, owned by alice and containing one file. */
        const declaring = (): string => {
          const layer = directory("declaring");
          mkdirSync(join(layer, "kept"), { mode: 0o750 });
          writeFileSync(join(layer, "kept/old"), "old\n");
          for (const path of ["kept", "kept/old"]) chownSync(join(layer, path), 1000, 1001);
          return layer;
        };
        const script = [
          "busybox stat -c '%n %a %u %g' /kept /new/deep",
          "cat /kept/old; echo more >> /kept/old && cat /kept/old",
          "echo x > /new/deep/file && echo new written",
          "echo x > /other || echo root refused",
        ].join("; ");
        const seen = "/kept 750 1000 1001\n/new/deep 755 0 0\nold\nold\nmore\nnew written\n";
        const users = isSandbox ? [{}] : [{}, { userNamespace: true }];

        for (const user of users)
          test(`exist and are writable, even with a read-only root ${JSON.stringify(user)}`, async () => {
            const changes = {
              ...user,
              layers: [rig.layer, declaring()],
              imageVolumes: ["/kept", "/new/deep/", "/kept"],
            };
            expect(await outputOf(script, changes)).toBe(seen);
            const text = await outputOf(script, { ...changes, readOnlyRoot: true });
            expect(text).toStartWith(seen);
            expect(text).toEndWith("root refused\n");
            expect(readFileSync(join(rig.directory, "declaring/kept/old"), "utf8")).toBe("old\n");
          });

        for (const user of users)
          testOnce(`populate a new volume at their path, once ${JSON.stringify(user)}`, async () => {
            const source = directory("volume");
            const changes = {
              ...user,
              layers: [rig.layer, declaring()],
              mounts: [{ kind: "bind", source, target: "/kept", readOnly: false, isVolume: true }] as const,
              user: "1000:1001",
            };
            const script =
              "busybox stat -c '%a %u %g' /kept; cat /kept/old; rm /kept/old; echo own > /kept/new";
            expect(await outputOf(script, changes)).toBe("750 1000 1001\nold\n");
            expect(await outputOf("ls /kept; cat /kept/new", changes)).toBe("new\nown\n");
          });

        testOnce("populate a new volume on another disk, and leave nothing next to it", async () => {
          const disk = mkdtempSync("/dev/shm/muster-volumes-");
          try {
            const source = join(disk, "volume");
            mkdirSync(source);
            const mounts = [
              { kind: "bind", source, target: "/kept", readOnly: false, isVolume: true },
            ] as const;
            expect(await outputOf("cat /kept/old", { layers: [rig.layer, declaring()], mounts })).toBe(
              "old\n",
            );
            expect([readdirSync(disk), readdirSync(source)]).toEqual([["volume"], ["old"]]);
          } finally {
            rmSync(disk, { recursive: true });
          }
        });

        test("are overridden by the user's mounts, even through a symlink", async () => {
          const layer = declaring();
          symlinkSync("/kept", join(layer, "short"));
          const mount = (target: string) =>
            ({ kind: "bind", source: directory("mine"), target, readOnly: false }) as const;
          writeFileSync(join(directory("mine"), "word"), "mine\n");
          // gVisor does not mount through a symlink.
          for (const target of isSandbox ? ["/kept"] : ["/kept", "/short"]) {
            const changes = { readOnlyRoot: true, layers: [rig.layer, layer], mounts: [mount(target)] };
            const text = await outputOf("cat /kept/word", {
              ...changes,
              imageVolumes: ["/kept", "/kept/in"],
            });
            expect(text).toBe("mine\n");
          }
          expect(readdirSync(directory("mine"))).toEqual(["word"]);
        });

        test("cannot escape the root or cover system paths", async () => {
          const outside = directory("outside");
          const layer = directory("links");
          symlinkSync(`../../../../../../../../../../../..${outside}`, join(layer, "up"));
          symlinkSync(outside, join(layer, "straight"));
          symlinkSync("/proc", join(layer, "kernel"));
          symlinkSync("loop", join(layer, "loop"));
          const imageVolumes = [
            ...["/", "", "..", "../../made", "/up/made", "/straight", "/straight/made", "/loop/made"],
            ...["/proc", "/proc/sys", "/sys/fs", "/dev", "/dev/shm", "/kernel", "/kernel/sys", "/etc/passwd"],
            ...["/etc/passwd/made", "/nul\0", `/${"long/".repeat(2_000)}`],
          ];
          const text = await outputOf(
            "echo x > /file || echo root refused; echo 1 > /proc/sys/kernel/panic || echo proc refused; echo x > /made/x && echo made; head -n 1 /etc/passwd",
            { readOnlyRoot: true, layers: [rig.layer, layer], imageVolumes },
          );
          for (const word of ["root refused", "proc refused", "made", "root:x:0:0"])
            expect(text).toContain(word);
          expect(readdirSync(outside)).toEqual([]);
        });
      });

      test("a mount overrides the generated hosts, hostname and resolv.conf", async () => {
        const own = directory("own");
        const names = ["hosts", "hostname", "resolv.conf"];
        const mounts = names.map((name) => {
          writeFileSync(join(own, name), `my ${name}\n`);
          return { kind: "bind", source: join(own, name), target: `/etc/${name}`, readOnly: true } as const;
        });
        const text = await outputOf("cat /etc/hosts /etc/hostname /etc/resolv.conf", { mounts });
        expect(text).toBe("my hosts\nmy hostname\nmy resolv.conf\n");
      });
    });

    describe("a sandbox", () => {
      const shared = { sandbox: "replica-7" };

      test("shares IPC, /dev/shm and hostname between its containers, and is removed with the last", async () => {
        const hold = "busybox touch /dev/shm/ready; busybox readlink /proc/self/ns/ipc; exec sleep 100000";
        await start({ ...rig.spec("holder", ["/bin/sh", "-c", hold]), ...shared });
        await waitFor("the first container is ready", async () =>
          existsSync(join(rig.options.root, "sandboxes/replica-7/shm/ready")) ? true : undefined,
        );
        const script = "ls /dev/shm; busybox readlink /proc/self/ns/ipc; hostname";
        const inside = await outputOf(script, shared);
        expect(inside).toContain("ready");
        expect(inside).toContain("rig");
        const alone = await outputOf(script);
        expect(alone).not.toContain("ready");
        if (!isSandbox) expect(/ipc:\[\d+\]/.exec(alone)?.[0]).not.toBe(/ipc:\[\d+\]/.exec(inside)?.[0]);
        await runtime.remove("holder");
        expect(await outputOf(script, shared)).toContain("ready");
        for (const { id } of await runtime.list()) await runtime.remove(id);
        expect(readdirSync(join(rig.options.root, "sandboxes"))).toEqual([]);
      });

      testOnce("is recreated from the leftovers of a power loss", async () => {
        await runtime.list();
        mkdirSync(join(rig.options.root, "sandboxes/replica-7/shm"), { recursive: true });
        writeFileSync(join(rig.options.root, "sandboxes/replica-7/ipc"), "");
        await Promise.all(
          ["one", "two", "three"].map((id) => start({ ...rig.spec(id, forever), ...shared })),
        );
        expect((await runtime.list()).map(({ phase }) => phase)).toEqual(["running", "running", "running"]);
      });

      testOnce("has its own size-limited /dev/shm when the data directory is already on tmpfs", async () => {
        await runtime.list();
        const sandboxes = join(rig.options.root, "sandboxes");
        await Bun.$`mount -t tmpfs tmpfs ${sandboxes}`.quiet();
        try {
          await start({ ...rig.spec("one", forever), ...shared });
          const { blocks, bsize } = statfsSync(join(sandboxes, "replica-7/shm"));
          expect(blocks * bsize).toBe(64 * 2 ** 20);
          await runtime.remove("one");
        } finally {
          await Bun.$`umount -l ${sandboxes}`.quiet();
        }
      });
    });

    test.if(isSandbox)("a user namespace is rejected, because gVisor has its own users", async () => {
      expect((await createError({ userNamespace: true })).message).toContain(
        "does not support a user namespace",
      );
    });

    describe.if(!isSandbox)("a user namespace", () => {
      const inside = { userNamespace: true, runtime: program };
      const ownerOnMachine = (id: string): string => {
        const pid = readFileSync(join(rig.options.root, "containers", id, "pid"), "utf8").trim();
        return /^Uid:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1] ?? "";
      };

      test("maps root to an unprivileged host user, who owns the image's files without changing the layer", async () => {
        const script = [
          "id -u; busybox stat -c '%u %g' /bin/busybox /etc/passwd /etc/hosts",
          "echo new: >> /etc/passwd && busybox chown 1000:1001 /etc/passwd && busybox stat -c '%u %g' /etc/passwd",
          "busybox mkdir /made && echo made; cat /etc/hosts | head -n 1; echo x > /dev/null && echo null",
          "echo shm > /dev/shm/x && echo shm; ls /sys/fs/cgroup | head -n 1; busybox chown 70000 /made || echo beyond",
        ].join("; ");
        const text = await outputOf(script, inside);
        expect(text.split("\n").slice(0, 5)).toEqual(["0", "0 0", "0 0", "0 0", "1000 1001"]);
        for (const word of ["made", "localhost", "null", "shm", "beyond"]) expect(text).toContain(word);
        await start({ ...rig.spec("held", forever), ...inside });
        expect(Number(ownerOnMachine("held"))).toBeGreaterThan(1_000_000_000);
        expect(statSync(join(rig.layer, "etc/passwd")).uid).toBe(0);
        expect(readFileSync(join(rig.layer, "etc/passwd"), "utf8")).toContain("alice");
      });

      test("cannot take over a host device, and stdin is at EOF", async () => {
        const before = statSync("/dev/null");
        const script = "busybox wc -c; busybox chmod 600 /proc/self/fd/0; echo over";
        const text = await outputOf(script, inside);
        expect(text.split("\n")[0]).toBe("0");
        expect(text).toContain("over");
        const { uid, gid, mode } = statSync("/dev/null");
        expect({ uid, gid, mode }).toEqual({ uid: before.uid, gid: before.gid, mode: before.mode });
      });

      test("gives each container its own ID range, which is shared within a sandbox", async () => {
        const shared = { ...inside, sandbox: "replica-8" };
        await start({ ...rig.spec("one", forever), ...inside });
        await start({ ...rig.spec("two", forever), ...shared });
        await start({ ...rig.spec("three", forever), ...shared });
        expect(ownerOnMachine("one")).not.toBe(ownerOnMachine("two"));
        expect(ownerOnMachine("two")).toBe(ownerOnMachine("three"));
        const word = { args: ["/bin/sh", "-c", "id -u; echo hello > /dev/shm/word"], env: [] };
        const session = await runtime.exec("two", word).catch((error: unknown) => {
          if (error instanceof RuntimeError) return error;
          throw error;
        });
        if (session instanceof RuntimeError) {
          // runc before 1.2.2 fails here, with a hint to use crun.
          expect(program).toBe("runc");
          expect(session.message).toContain("crun");
          return;
        }
        expect(await resultOf(session)).toEqual({ exitCode: 0, text: "0\n" });
        const other = await runtime.exec("three", { args: ["cat", "/dev/shm/word"], env: [] });
        expect(await resultOf(other)).toEqual({ exitCode: 0, text: "hello\n" });
      });

      test("supports exec with the default runtime", async () => {
        await start({ ...rig.spec("plain", forever), userNamespace: true, sandbox: "replica-9" });
        const session = await runtime.exec("plain", { args: ["/bin/true"], env: [] });
        expect(await session.exitCode).toBe(0);
      });

      test("keeps volume ownership, so an image user can write to its own files", async () => {
        const volume = directory("volume");
        writeFileSync(join(volume, "old"), "old\n");
        chownSync(join(volume, "old"), 1000, 1001);
        chownSync(volume, 1000, 1001);
        const text = await outputOf(
          "busybox stat -c '%u' /v/old; echo more >> /v/old; echo new > /v/new; cat /f",
          {
            ...inside,
            user: "alice",
            mounts: [{ kind: "bind", source: volume, target: "/v", readOnly: false }],
            files: [{ path: "/f", content: "literal\n", mode: 0o644 }],
          },
        );
        expect(text).toBe("1000\nliteral\n");
        expect(readFileSync(join(volume, "old"), "utf8")).toBe("old\nmore\n");
        expect(statSync(join(volume, "new")).uid).toBe(1000);
        for (const { id } of await runtime.list()) await runtime.remove(id);
        expect(readFileSync(join(volume, "new"), "utf8")).toBe("new\n");
      });

      test("can bind ports below 1024 in a node-created network, and cannot see host interfaces", async () => {
        const network = `muster-userns-${process.pid}`;
        const ip = (...args: string[]) => Bun.spawnSync(["ip", ...args]).exitCode;
        expect(ip("netns", "add", network)).toBe(0);
        try {
          ip("-n", network, "link", "set", "lo", "up");
          const script = `${listenOnPort80}; ls /sys/class/net | busybox wc -l; ip -o link | busybox wc -l`;
          const text = await outputOf(script, { ...inside, networkNamespace: `/run/netns/${network}` });
          expect(text).toContain("listened");
          expect(text.trim().split("\n").slice(-2)).toEqual(["0", "1"]);
        } finally {
          for (const { id } of await runtime.list()) await runtime.remove(id);
          ip("netns", "delete", network);
        }
      });

      test("rejects a directory whose filesystem lacks ID-mapped mounts, with a message", async () => {
        const error = await createError({
          ...inside,
          mounts: [{ kind: "bind", source: "/proc/self", target: "/p", readOnly: true }],
        });
        expect(error.info.code).toBe("bad-spec");
        expect(error.message).toContain("ID-mapped");
      });
    });

    describe("programs that misbehave", () => {
      test.if(!isSandbox)("a fork bomb is stopped by the PID limit", async () => {
        const text = await outputOf(
          "i=0; while [ $i -lt 60 ]; do sleep 5 & i=$((i+1)); done; busybox cat /sys/fs/cgroup/pids/pids.current /sys/fs/cgroup/pids.current; echo done",
          { pids: 20 },
        ).catch(() => "");
        expect(text).toMatch(/can't fork|Resource temporarily/);
      });

      test("a program that exceeds its memory limit is reported as OOM-killed", async () => {
        const eat = ["/bin/busybox", "awk", 'BEGIN { for (;;) s = s s "xxxxxxxx" }'];
        await start({ ...rig.spec("hungry", eat), memoryBytes: 32 * 1024 * 1024 });
        expect(await ended("hungry")).toMatchObject({ exitCode: 137, oomKilled: true });
      });

      test("a program that exceeds its disk limit is killed with a reason, also after an agent restart", async () => {
        const limit = 2 * 1024 * 1024;
        const fill = (megabytes: number) => [
          "/bin/sh",
          "-c",
          `head -c ${megabytes}000000 /dev/zero > /full; exec sleep 100000`,
        ];
        await start({ ...rig.spec("modest", fill(1)), ephemeralBytes: limit });
        await start({ ...rig.spec("greedy", fill(8)), ephemeralBytes: limit });
        const greedy = await ended("greedy");
        expect(greedy).toMatchObject({ exitCode: 137, oomKilled: false });
        expect(greedy.message).toContain("2.0");
        await runtime.close();
        runtime = rig.open({ runtimePaths: [program] });
        expect<unknown>((await runtime.list()).find(({ id }) => id === "greedy")?.message).toBe(
          greedy.message ?? "",
        );
        expect((await runtime.list()).find(({ id }) => id === "modest")?.phase).toBe("running");
        const more = await runtime.exec("modest", {
          args: ["dd", "if=/dev/zero", "of=/more", "bs=1M", "count=8"],
          env: [],
        });
        await more.exitCode;
        expect((await ended("modest")).message).toContain("over its limit");
      });

      test("a program that repeatedly exits immediately leaves nothing behind", async () => {
        for (let round = 0; round < rounds(isSandbox ? 1 : 3, 10); round += 1) {
          await start(rig.spec(`short-${round}`, ["/bin/true"]));
          expect(await ended(`short-${round}`)).toMatchObject({ exitCode: 0, oomKilled: false });
          await runtime.remove(`short-${round}`);
        }
        expect(runtimeState(rig.options.root)).toEqual([]);
        expect(readdirSync(join(rig.options.root, "exits"))).toEqual([]);
      });
    });
  });
}

/** Returns whether this process may lower its own oom_score_adj. */
function canLowerOomScore(): boolean {
  const path = "/proc/self/oom_score_adj";
  const before = readFileSync(path, "utf8");
  try {
    writeFileSync(path, "-500");
    writeFileSync(path, before);
    return true;
  } catch {
    console.warn("skipped a guarded agent's containers: this root may not lower its own adjustment");
    return false;
  }
}

async function resultOf(session: ExecSession): Promise<{ readonly exitCode: number; readonly text: string }> {
  const decoder = new TextDecoder();
  let text = "";
  for await (const { data } of session.output) text += decoder.decode(data, { stream: true });
  return { exitCode: await session.exitCode, text };
}
