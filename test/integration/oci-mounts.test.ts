/** Tests of nested mounts and host mounts, observed from inside containers of every installed OCI runtime. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { stagingDirectory } from "../../src/adapters/runtimes/oci/mounts/staging.ts";
import type { ContainerMount, ContainerRuntime, ContainerSpec } from "../../src/ports/container-runtime.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, containerPrograms, ociProgramsOfRun } from "./machine-needs.ts";
import { makeOciRig, type OciRig } from "./oci-rig.ts";

/** Counts the mounts at or from a test's directory. Other processes change the rest of the table at any time. */
const mountsOf = (directory: string): number =>
  readFileSync("/proc/self/mountinfo", "utf8")
    .split("\n")
    .filter((line) => line.includes(basename(directory))).length;

for (const program of ociProgramsOfRun()) {
  const isSandbox = program === "runsc";
  const what = `mounts with ${program}`;
  describe.if(canRun(what, [...containerPrograms, program]))(what, () => {
    let rig: OciRig;
    let runtime: ContainerRuntime;

    beforeEach(() => {
      rig = makeOciRig();
      runtime = rig.open({ runtimePaths: [program] });
    });
    afterEach(async () => {
      await runtime.close();
      await rig.dispose();
      expect(readFileSync("/proc/self/mounts", "utf8")).not.toContain(rig.directory);
      expect(existsSync(dirname(stagingDirectory(join(rig.options.root, "containers/any"))))).toBe(false);
    });

    /** Creates a host directory with these files. */
    const folder = (name: string, files: Readonly<Record<string, string>> = {}): string => {
      const path = join(rig.directory, name);
      mkdirSync(path);
      for (const [file, text] of Object.entries(files)) writeFileSync(join(path, file), text);
      return path;
    };
    const bind = (source: string, target: string, readOnly = false): ContainerMount => ({
      ...{ kind: "bind", source, target, readOnly },
    });
    const file = (path: string, content: string) => ({ path, content, mode: 0o644 });

    let scripts = 0;
    /** Runs a shell script in its own container and returns its output. */
    const outputOf = async (script: string, changes: Partial<ContainerSpec>): Promise<string> => {
      const id = `script-${(scripts += 1)}`;
      await runtime.create({ ...rig.spec(id, ["/bin/sh", "-c", `{ ${script}\n} 2>&1`]), ...changes });
      await runtime.start(id);
      await waitFor(`${id} has exited`, async () =>
        (await runtime.list()).find((each) => each.id === id)?.phase === "exited" ? true : undefined,
      );
      let text = "";
      for await (const line of runtime.logs(id, { follow: false, signal: new AbortController().signal }))
        text += `${line.text}\n`;
      return text;
    };

    test("each nested mount shows its own content, and mount points are created", async () => {
      const app = folder("app", { "main.js": "main\n" });
      const modules = folder("modules", { "left-pad": "pad\n" });
      const mounts = [
        bind(modules, "/app/node_modules"),
        bind(app, "/app"),
        { kind: "tmpfs", target: "/app/deep/memory", sizeBytes: 1024 * 1024 } as const,
        bind(join(modules, "left-pad"), "/app/node_modules/inner/pad.txt"),
      ];
      const files = [file("/app/conf/app.conf", "listen\n"), file("/app/deep/memory/note", "noted\n")];
      const script =
        "cd /app; cat main.js node_modules/left-pad node_modules/inner/pad.txt conf/app.conf deep/memory/note; " +
        "echo new > node_modules/new; echo x > deep/memory/x && echo written; echo x > conf/app.conf || echo refused";
      const output = await outputOf(script, { mounts, files });
      expect(output).toMatch(/^main\npad\npad\nlisten\nnoted\nwritten\n[^]*refused\n$/);
      expect(readFileSync(join(modules, "new"), "utf8")).toBe("new\n");
      expect(readdirSync(app).toSorted()).toEqual(["conf", "deep", "main.js", "node_modules"]);
      for (const made of ["node_modules", "deep/memory"]) expect(readdirSync(join(app, made))).toEqual([]);
      expect(readFileSync(join(app, "conf/app.conf"), "utf8")).toBe("");
    });

    test("read-only applies to each mount separately", async () => {
      const [outer, inner, shown] = [folder("outer"), folder("inner"), folder("shown")];
      const script = "for d in /a /a/in /a/in/ro; do (: > $d/x) 2> /dev/null && echo $d; done; true";
      const mounts = [bind(outer, "/a", true), bind(inner, "/a/in"), bind(shown, "/a/in/ro", true)];
      expect(await outputOf(script, { mounts, readOnlyRoot: true })).toBe("/a/in\n");
    });

    test("an empty volume is populated from the image", async () => {
      const layer = folder("built");
      mkdirSync(join(layer, "app/node_modules"), { recursive: true });
      writeFileSync(join(layer, "app/node_modules/built"), "built\n");
      const modules = { ...bind(folder("own"), "/app/node_modules"), isVolume: true } as const;
      const mounts = [bind(folder("source"), "/app"), modules];
      const changes = { layers: [rig.layer, layer], mounts };
      expect(await outputOf("cat /app/node_modules/built", changes)).toBe("built\n");
    });

    test("subpaths of one volume are mounted separately, and an empty subpath is populated from the image", async () => {
      const layer = folder("built");
      mkdirSync(join(layer, "clips"));
      writeFileSync(join(layer, "clips/first"), "built\n");
      const source = folder("store", { note: "noted\n" });
      const part = (subpath: string, target: string, readOnly = false): ContainerMount => ({
        ...{ kind: "bind", source, subpath, target, readOnly, isVolume: true },
      });
      const mounts = [
        part("media/clips", "/clips"),
        part("config", "/clips/config"),
        part("note", "/note", true),
      ];
      const script =
        "cat /clips/first /note; echo own > /clips/config/x; (: > /note) 2> /dev/null || echo kept";
      expect(await outputOf(script, { layers: [rig.layer, layer], mounts })).toBe("built\nnoted\nkept\n");
      expect(readFileSync(join(source, "config/x"), "utf8")).toBe("own\n");
      const machine = folder("machine");
      symlinkSync(machine, join(source, "way"));
      for (const subpath of ["way", "way/deeper", "../machine/deeper", "note/deeper"]) {
        const creating = runtime.create({ ...rig.spec("led", ["/bin/true"]), mounts: [part(subpath, "/a")] });
        expect(await creating.catch((error: unknown) => error)).toMatchObject({ info: { code: "bad-spec" } });
      }
      expect(readdirSync(machine)).toEqual([]);
    });

    test("a missing subpath is created with its volume's permissions, so non-root users can write", async () => {
      const source = folder("store");
      chmodSync(source, 0o777);
      const mounts: ContainerMount[] = [
        { kind: "bind", source, subpath: "media/clips", target: "/clips", readOnly: false, isVolume: true },
        { kind: "bind", source, target: "/all", readOnly: false, isVolume: true },
      ];
      const script = ": > /clips/x && : > /all/media/y && echo written";
      expect(await outputOf(script, { mounts, user: "1000:1000" })).toBe("written\n");
    });

    test("a symlink cannot redirect a nested mount out of its parent", async () => {
      const machine = folder("machine");
      const shared = folder("shared");
      const inner = folder("inner");
      for (const target of [machine, "../machine", "/proc"]) {
        rmSync(join(shared, "way"), { force: true });
        symlinkSync(target, join(shared, "way"));
        for (const place of ["/shared/way", "/shared/way/deeper"]) {
          const mounts = [bind(shared, "/shared"), bind(inner, place)];
          const creating = runtime.create({ ...rig.spec("led", ["/bin/true"]), mounts });
          expect(await creating.catch((error: unknown) => error)).toMatchObject({
            info: { code: "bad-spec", detail: expect.stringContaining("way is a link") },
          });
        }
      }
      expect(readdirSync(machine)).toEqual([]);
    });

    test("generated files are mounted into a directory mounted at /etc, except over a symlink", async () => {
      const etc = folder("etc", { hosts: "old\n", passwd: "root:x:0:0:root:/:/bin/sh\n" });
      symlinkSync("elsewhere", join(etc, "resolv.conf"));
      const script = "cat /etc/hosts; busybox readlink /etc/resolv.conf";
      const output = await outputOf(script, { mounts: [bind(etc, "/etc")], hostname: "inside" });
      expect(output).toMatch(/ inside\n[^]*elsewhere\n$/);
      expect(readFileSync(join(etc, "hosts"), "utf8")).toBe("old\n");
    });

    test.if(!isSandbox)("nested mounts have the right owners in a user namespace", async () => {
      const mounts = [
        bind(folder("outer"), "/a"),
        bind(folder("inner"), "/a/in"),
        { kind: "tmpfs", target: "/a/memory", sizeBytes: 0 } as const,
      ];
      const script = "busybox stat -c %u /a /a/in /a/memory /a/f; : > /a/in/x && echo written";
      const changes = { mounts, files: [file("/a/f", "f")], userNamespace: true, runtime: "crun" };
      expect(await outputOf(script, changes)).toBe("0\n0\n0\n0\nwritten\n");
    });

    test.if(!isSandbox)("an untrusted mount has nosuid and nodev, also in a user namespace", async () => {
      const mounts = [{ ...bind(folder("snapshot"), "/a"), isUntrusted: true } as const];
      for (const more of [{}, { userNamespace: true, runtime: "crun" }])
        expect(await outputOf("busybox grep ' /a ' /proc/mounts", { mounts, ...more })).toContain(
          "rw,nosuid,nodev",
        );
    });

    test("mounting the host's root does not multiply mounts on the host", async () => {
      const inner = folder("inner");
      const growth = async (id: string, outer: string): Promise<number> => {
        const before = mountsOf(rig.directory);
        const mounts = [bind(outer, "/host", true), bind(inner, "/host/lock")];
        await runtime.create({ ...rig.spec(id, ["/bin/true"]), mounts });
        return mountsOf(rig.directory) - before;
      };
      mkdirSync("/run/lock", { recursive: true });
      const [first, second, third] = [
        await growth("a", "/run"),
        await growth("b", "/run"),
        await growth("c", "/run"),
      ];
      expect(first).toBeGreaterThan(0);
      expect(third).toBe(second);
      expect(second).toBeLessThanOrEqual(first + 1);
      const mounts = [bind("/", "/host", true), bind(inner, "/host/tmp")];
      expect(await outputOf("busybox ls -d /host/tmp/* /host/usr", { mounts })).toMatch(
        /ls: .*\n\/host\/usr\n/,
      );
      expect(readFileSync("/proc/self/mountinfo", "utf8")).not.toMatch(/muster-roots\S*\/proc /);
    });

    test("monitoring programs can see the host's files, processes and cgroups", async () => {
      const mounts = [
        bind("/proc", "/host/proc", true),
        bind("/sys", "/host/sys", true),
        bind("/", "/host", true),
        bind("/sys/fs/cgroup", "/sys/fs/cgroup", true),
      ];
      const script =
        "busybox test -d /host/proc/1 && echo process; busybox test -d /host/sys/class/net && echo network; " +
        `busybox test -d /host${rig.layer} && echo files; busybox ls /sys/fs/cgroup; (: > /host/x) || echo refused`;
      const output = await outputOf(script, { mounts });
      for (const word of [
        // gVisor shows no host processes.
        ...(isSandbox ? [] : ["process"]),
        "network",
        "files",
        "refused",
        ...readdirSync("/sys/fs/cgroup").slice(0, 1),
      ])
        expect(output).toContain(`${word}\n`);
      expect(existsSync("/x")).toBe(false);
    });

    test.if(!isSandbox)(
      "the host's /dev can replace the container's, also with an init process",
      async () => {
        const script =
          "busybox test -e /dev/loop-control && echo there; (: < /dev/loop-control) || echo refused";
        const changes = { mounts: [bind("/dev", "/dev", false)], init: true } as const;
        expect(await outputOf(script, changes)).toMatch(/^there\n[^]*refused\n$/);
        expect(existsSync("/dev/init")).toBe(false);
        expect(await outputOf(script, { ...changes, privileged: true })).toBe("there\n");
      },
    );

    test.if(!isSandbox)(
      "later mounts propagate as configured, and in both directions when shared",
      async () => {
        const at = join(rig.directory, "shared");
        mkdirSync(at);
        await Bun.$`mount -t tmpfs tmpfs ${at} && mount --make-shared ${at}`.quiet();
        try {
          mkdirSync(join(at, "in"));
          mkdirSync(join(at, "out"));
          for (const propagation of [
            undefined,
            "slave",
            ...(program === "runc" ? ["shared" as const] : []),
          ] as const) {
            const id = `sees-${propagation ?? "nothing"}`;
            const mount = {
              ...({ kind: "bind", source: at, target: "/m", readOnly: false } as const),
              ...(propagation === undefined ? {} : { propagation }),
            };
            const script =
              "while ! busybox test -e /m/go; do busybox sleep 0.05; done; busybox test -e /m/in/late && echo seen; " +
              "busybox mount -t tmpfs none /m/out && : > /m/out/back; echo done; busybox sleep 1000";
            await runtime.create({
              ...rig.spec(id, ["/bin/sh", "-c", script]),
              ...{ mounts: [mount], privileged: true },
            });
            await runtime.start(id);
            await Bun.$`mount -t tmpfs none ${at}/in && touch ${at}/in/late ${at}/go`.quiet();
            const lines = await waitFor(`${id} is done`, async () => {
              const said: string[] = [];
              const options = { follow: false, signal: new AbortController().signal };
              for await (const { text } of runtime.logs(id, options)) said.push(text);
              return said.includes("done") ? said : undefined;
            });
            expect(lines.includes("seen")).toBe(propagation !== undefined);
            expect(existsSync(join(at, "out/back"))).toBe(propagation === "shared");
            await runtime.remove(id);
            await Bun.$`umount ${at}/in; umount ${at}/out; rm ${at}/go`.nothrow().quiet();
          }
        } finally {
          await Bun.$`umount -l ${at}`.quiet();
        }
        const alone = runtime.create({
          ...rig.spec("alone", ["/bin/true"]),
          mounts: [{ kind: "bind", source: at, target: "/m", readOnly: false, propagation: "shared" }],
        });
        expect(await alone.catch((error: unknown) => error)).toMatchObject({ info: { code: "bad-spec" } });
      },
    );

    test("files can be copied to and from nested mounts", async () => {
      const [outer, inner] = [folder("outer"), folder("inner", { word: "said\n" })];
      const mounts = [bind(outer, "/a", true), bind(inner, "/a/in")];
      await runtime.create({ ...rig.spec("copied", ["/bin/sleep", "100000"]), mounts });
      await runtime.start("copied");
      const pieces: Uint8Array[] = [];
      for await (const piece of await runtime.copyOut("copied", "/a/in/word")) pieces.push(piece);
      const bytes = Buffer.concat(pieces);
      expect(new TextDecoder().decode(bytes)).toContain("said\n");
      const again = async function* () {
        yield bytes;
      };
      await runtime.copyIn("copied", "/a/in/copy", again());
      expect(readFileSync(join(inner, "copy"), "utf8")).toBe("said\n");
      const refused = await runtime.copyIn("copied", "/a/copy", again()).catch((error: unknown) => error);
      expect(String(refused)).toContain("read-only");
    });
  });
}
