/**
 * Tests of container settings other than privileges and files, observed from inside containers of every
 * installed OCI runtime.
 */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdirSync, readFileSync, readlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ContainerRuntime, ContainerSpec } from "../../src/ports/container-runtime.ts";
import { backgroundCleanup } from "../contract/background-cleanup.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, containerPrograms, ociProgramsOfRun } from "./machine-needs.ts";
import { makeOciRig, type OciRig } from "./oci-rig.ts";

for (const program of ociProgramsOfRun()) {
  const isSandbox = program === "runsc";
  const what = `settings with ${program}`;
  describe.if(canRun(what, [...containerPrograms, program]))(what, () => {
    let rig: OciRig;
    let runtime: ContainerRuntime;

    beforeEach(() => {
      rig = makeOciRig();
      runtime = rig.open({ runtimePaths: [program] });
    });
    const cleanUp = backgroundCleanup();
    afterEach(() => {
      const [usedRig, usedRuntime] = [rig, runtime];
      cleanUp(() => usedRuntime.close().then(() => usedRig.dispose()));
    });

    let scripts = 0;
    /** Runs a shell script in its own container and returns its output. */
    const outputOf = async (script: string, changes: Partial<ContainerSpec> = {}): Promise<string> => {
      // gVisor names an abstract socket after the id, so the id must differ from those of other test processes.
      const id = `script-${process.pid}-${(scripts += 1)}`;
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

    test("/dev/shm has the requested size, with or without a sandbox", async () => {
      const size = { sharedMemoryBytes: 100 * 1024 * 1024 };
      const script = "busybox df -k /dev/shm | busybox tail -n 1";
      expect(await outputOf(script, size)).toMatch(/\s102400\s/);
      expect(await outputOf(script, { ...size, sandbox: "replica-1" })).toMatch(/\s102400\s/);
      expect(await outputOf(script)).toMatch(/\s65536\s/);
    });

    test("a secret file is on tmpfs and is removed with its container", async () => {
      const files = [{ path: "/run/password", content: "hunter2\n", mode: 0o400, secret: true }] as const;
      const script = "cat /run/password; grep /run/password /proc/mounts";
      const mounts = [{ kind: "tmpfs", target: "/run", sizeBytes: 0 }] as const;
      for (const more of isSandbox ? [{}, { mounts }] : [{}, { mounts }, { userNamespace: true }]) {
        const text = await outputOf(script, { files, ...more });
        expect(text).toStartWith("hunter2\n");
        if (!isSandbox) expect(text).toContain("tmpfs /run/password tmpfs ro");
      }
      for (const { id } of await runtime.list()) await runtime.remove(id);
      expect(readFileSync("/proc/mounts", "utf8")).not.toContain(rig.directory);
    });

    test("populating an empty volume is visible to containers that have already mounted it", async () => {
      const [source, layer] = ["volume", "assets"].map((name) => join(rig.directory, name));
      mkdirSync(join(layer ?? "", "assets"), { recursive: true, mode: 0o755 });
      writeFileSync(join(layer ?? "", "assets/page"), "hello\n");
      mkdirSync(source ?? "");
      const mounted = (target: string) => ({
        mounts: [{ kind: "bind", source: source ?? "", target, readOnly: false, isVolume: true }] as const,
      });
      const wait = "until cat /www/page 2>/dev/null; do sleep 0.05; done; busybox stat -c %a /www";
      const reader = outputOf(wait, mounted("/www"));
      await waitFor("the reader runs", async () =>
        (await runtime.list()).some(({ phase }) => phase === "running") ? true : undefined,
      );
      const filler = { layers: [rig.layer, layer ?? ""], ...mounted("/assets") };
      expect(await outputOf("cat /assets/page", filler)).toBe("hello\n");
      expect(await reader).toBe("hello\n755\n");
    });

    test("the requested ulimits apply, also to exec processes", async () => {
      const ulimits = { nofile: "100:200", core: "0:unlimited", fsize: "unlimited:unlimited" };
      const script = "ulimit -Sn; ulimit -Hn; ulimit -Sc; ulimit -Hc; ulimit -f";
      expect(await outputOf(script, { ulimits })).toBe("100\n200\n0\nunlimited\nunlimited\n");
      await runtime.create({ ...rig.spec("runs", ["/bin/sleep", "100000"]), ulimits });
      await runtime.start("runs");
      // The soft limit is not checked, because runc before 1.2 sometimes sets it to the hard limit.
      const session = await runtime.exec("runs", {
        args: ["/bin/sh", "-c", "ulimit -Hn; ulimit -Hc"],
        env: [],
      });
      let text = "";
      for await (const { data } of session.output) text += new TextDecoder().decode(data);
      expect(text).toBe("200\nunlimited\n");
    });

    test.if(!isSandbox)("sysctls apply to the container, and an unknown sysctl is rejected", async () => {
      const sysctls = { "net.core.somaxconn": "1234", "kernel.msgmax": "9000" };
      const script = "cat /proc/sys/net/core/somaxconn /proc/sys/kernel/msgmax";
      expect(await outputOf(script, { sysctls })).toBe("1234\n9000\n");
      expect(await outputOf(script, { sysctls, sandbox: "replica-1" })).toBe("1234\n9000\n");
      for (const wrong of [{ "net.core.none": "1" }, { "net.core.somaxconn": "many" }]) {
        const creating = runtime.create({ ...rig.spec("wrong", ["/bin/true"]), sysctls: wrong });
        expect(await creating.catch((error: unknown) => error)).toMatchObject({
          info: { code: "bad-spec", detail: expect.stringContaining("net/core") },
        });
      }
    });

    test.if(isSandbox)("sysctls are rejected when the container has its own kernel", async () => {
      const creating = runtime.create({
        ...rig.spec("x", ["/bin/true"]),
        sysctls: { "net.core.somaxconn": "1" },
      });
      expect(await creating.catch((error: unknown) => error)).toMatchObject({ info: { code: "bad-spec" } });
    });

    test.if(!isSandbox)("host devices are available with the given permissions", async () => {
      const script = ": < /dev/inside && echo read; (: > /dev/inside) || echo refused";
      const output = await outputOf(script, { devices: ["/dev/loop-control:/dev/inside:r"] });
      expect(output).toMatch(/^read\n[^]*refused\n$/);
      const loop = "test -c /dev/loop-control && : < /dev/loop-control && echo open";
      expect(await outputOf(loop, { devices: ["/dev/loop-control"] })).toBe("open\n");
      expect(await outputOf(loop)).toBe("");
    });

    test.if(!isSandbox)(
      "a privileged container gets the host's devices, sysctls and system calls",
      async () => {
        const script =
          ": < /dev/loop-control && echo device; busybox grep -q ' /proc/' /proc/self/mounts || echo unmasked; " +
          "busybox grep -E '^(Seccomp|NoNewPrivs):' /proc/self/status; busybox mount -t tmpfs none /tmp && echo mounted; " +
          "test -w /proc/sys/kernel/panic && echo settings";
        expect(await outputOf(script, { privileged: true })).toBe(
          "device\nunmasked\nNoNewPrivs:\t0\nSeccomp:\t0\nmounted\nsettings\n",
        );
        const confined = await outputOf(script);
        for (const word of ["device\n", "unmasked", "mounted\n"]) expect(confined).not.toContain(word);
      },
    );

    test.if(!isSandbox)("host namespaces are shared on request", async () => {
      const own = (["net", "pid", "ipc"] as const).map((name) => readlinkSync(`/proc/self/ns/${name}`));
      const script = "for one in net pid ipc; do busybox readlink /proc/self/ns/$one; done";
      const namesOf = async (changes?: Partial<ContainerSpec>) =>
        (await outputOf(script, changes)).trim().split("\n");
      expect(await namesOf({ machineNamespaces: ["network", "pid", "ipc"] })).toEqual(own);
      for (const [index, name] of (await namesOf()).entries()) expect(name).not.toBe(own[index]);
    });

    test.if(!isSandbox)(
      "with host networking, /etc/hosts is the host's file plus the container's hostname",
      async () => {
        const text = await outputOf("cat /etc/hosts", {
          machineNamespaces: ["network"],
          hostname: "own-name",
        });
        expect(text).toStartWith(readFileSync("/etc/hosts", "utf8").trimEnd());
        expect(text).toEndWith("127.0.1.1 own-name\n");
      },
    );

    test.if(isSandbox)("host namespaces are rejected", async () => {
      const creating = runtime.create({ ...rig.spec("x", ["/bin/true"]), machineNamespaces: ["pid"] });
      expect(await creating.catch((error: unknown) => error)).toMatchObject({ info: { code: "bad-spec" } });
    });

    test("supplementary groups can be added, and seccomp can be disabled", async () => {
      const script = "id -G; (busybox unshare -U true && echo made) || echo refused";
      const groups = { user: "alice", groups: ["audio", "4242"] };
      expect(await outputOf(script, groups)).toMatch(/^1001 29 4242\n[^]*(refused|made)\n$/);
      if (isSandbox) return;
      expect(await outputOf(script, { allSystemCalls: true })).toContain("made");
      expect(await outputOf(script)).toContain("refused");
    });

    test("a missing host device fails with bad-spec", async () => {
      const creating = runtime.create({ ...rig.spec("x", ["/bin/true"]), devices: ["/dev/none"] });
      expect(await creating.catch((error: unknown) => error)).toMatchObject({ info: { code: "bad-spec" } });
    });

    test("/etc/hosts contains the extra hosts, and host-gateway is the node's internal address", async () => {
      const extraHosts = ["db.example.com:192.0.2.7", "db.example.com:2001:db8::7", "up:host-gateway"];
      expect(await outputOf("cat /etc/hosts", { extraHosts })).toEndWith(
        "rig\n192.0.2.7 db.example.com\n2001:db8::7 db.example.com\n169.254.1.1 up\n",
      );
    });
  });
}
