/** CDI devices, observed from inside containers of runc and crun, and compared with Podman's. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fakeMajor, fakeUuid, installFakeDriver } from "../fake-gpu-driver.ts";
import type { ContainerRuntime, ContainerSpec } from "../../src/ports/container-runtime.ts";
import { mustRun } from "../e2e/binary.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, containerPrograms, makeBusyboxLayer } from "./machine-needs.ts";
import { makeOciRig, type OciRig } from "./oci-rig.ts";

const gpu = (name: string): string => `example.com/gpu=${name}`;

/** Prints the driver's devices, mounts, files and variables. */
const listing = String.raw`
  busybox find /dev -type c \( -name 'gpu*' -o -name 'render*' \) | busybox sort | busybox xargs -r busybox stat -c '%n %t:%T %a %u:%g'
  awk '$5 ~ /gpu/ { print $5, $6 }' /proc/self/mountinfo | busybox sort
  cat /usr/lib/gpu/libfake.so.1 /usr/lib/gpu/firmware/gsp.bin
  env | busybox grep ^GPU_ | busybox sort`;

/** Defines `open REDIRECTION`, which prints whether the devices cgroup and the file's mode allow it. */
const open = `open() { case $(sh -c "true $1" 2>&1) in *"No such device"*) echo allowed;; *"not permitted"*) echo denied;; *) echo other;; esac; };`;

describe.if(canRun("CDI devices", [...containerPrograms, "crun"]))("CDI devices", () => {
  let rig: OciRig;
  let runtime: ContainerRuntime;
  let specs: string;
  let containers = 0;

  beforeAll(() => {
    rig = makeOciRig();
    specs = join(rig.directory, "cdi");
    mkdirSync(specs);
    writeFileSync(join(specs, "gpu.yaml"), installFakeDriver(join(rig.directory, "driver")));
    runtime = rig.open({ cdiDirectories: [specs] });
  });
  afterAll(() => runtime.close().then(() => rig.dispose()));

  function declare(name: string, containerEdits: object): readonly string[] {
    const spec = { cdiVersion: "0.7.0", kind: "example.com/more", devices: [{ name, containerEdits }] };
    writeFileSync(join(specs, `${name}.json`), JSON.stringify(spec));
    return [`example.com/more=${name}`];
  }

  async function start(script: string, changes: Partial<ContainerSpec>): Promise<string> {
    const id = `cdi-${(containers += 1)}`;
    await runtime.create({ ...rig.spec(id, ["/bin/sh", "-c", `{ ${script}\n} 2>&1`]), ...changes });
    await runtime.start(id);
    return id;
  }

  async function outputOf(script: string, changes: Partial<ContainerSpec>): Promise<string> {
    const id = await start(script, changes);
    await waitFor(`${id} has exited`, async () =>
      (await runtime.list()).find((each) => each.id === id)?.phase === "exited" ? true : undefined,
    );
    const lines = await Array.fromAsync(
      runtime.logs(id, { follow: false, signal: new AbortController().signal }),
    );
    await runtime.remove(id);
    return lines.map(({ text }) => `${text}\n`).join("");
  }

  /** Runs Podman with private mounts, so that it reads the test's spec files and leaves nothing behind. */
  function underPodman(script: string, flags: readonly string[]): Promise<string> {
    const own = join(rig.directory, `podman-${(containers += 1)}`);
    const mounts = `for d in /run /var/lib /var/tmp /dev/shm; do mount -t tmpfs tmpfs $d; done
      mkdir /run/lock && cp -r "$0" /run/cdi
      # crun 1.8 does not support hybrid cgroups.
      ! mountpoint -q /sys/fs/cgroup/unified || umount /sys/fs/cgroup/unified`;
    return mustRun([
      ...["unshare", "--mount", "--net", "sh", "-ec", `${mounts}; exec "$@"`, specs],
      ...["podman", "--root", join(own, "storage"), "--storage-driver=vfs", "--runtime=crun"],
      ...["--cgroup-manager=cgroupfs", "--events-backend=none", "--network-config-dir=/run/networks"],
      ...[
        "run",
        "--network=none",
        "--cgroups=disabled",
        "--ulimit=nofile=1024",
        "--ulimit=nproc=1024",
        "--log-driver=none",
        ...flags,
      ],
      ...["--rootfs", makeBusyboxLayer(join(own, "root")), "/bin/sh", "-c", `{ ${script}\n} 2>&1`],
    ]);
  }

  test.if(canRun("the comparison with Podman", ["podman"])).each([
    { names: ["1"], user: "1000:1001" },
    { names: ["all", fakeUuid], user: "0:0" },
  ])("a container with $names sees the same as under Podman", async ({ names, user }) => {
    const [devices, variable] = [names.map(gpu), "GPU_VISIBLE_DEVICES=all"];
    const flags = [`--user=${user}`, `--env=${variable}`, ...devices.map((one) => `--device=${one}`)];
    const expected = await underPodman(listing, flags);
    expect(expected).toMatch(
      /^\/dev\/gpu1 3c:1 666 .*firmware ro,.*^library\n.*^GPU_VISIBLE_DEVICES=void$/ms,
    );
    for (const program of ["runc", "crun"])
      expect(await outputOf(listing, { runtime: program, devices, user, env: [variable] })).toBe(expected);
  });

  describe.each(["runc", "crun"])("under %s", (program) => {
    test("a container opens only its own devices as permitted, also after mknod", async () => {
      const script = `${open} open '<>/dev/gpu0'; open '</dev/dri/renderD128'; open '>/dev/dri/renderD128'
        busybox mknod /dev/other c ${fakeMajor} 1 2>/dev/null; test -e /dev/other && open '</dev/other' || echo denied
        ls /dev/gpu1`;
      const capabilities = { add: ["MKNOD"], drop: [] };
      expect(await outputOf(script, { runtime: program, devices: [gpu("0")], capabilities })).toBe(
        "allowed\nallowed\ndenied\ndenied\nls: /dev/gpu1: No such file or directory\n",
      );
    });

    test("a user gets the groups and variables of its devices, also in an exec as another user", async () => {
      const devices = [gpu("0"), ...declare("render", { additionalGids: [0, 109] })];
      const id = await start("exec sleep 1000", { runtime: program, devices, user: "1000" });
      for (const user of [{}, { user: "7:7" }]) {
        const script = `${open} echo $GPU_NAME; open '</dev/dri/renderD128'; id -G`;
        const session = await runtime.exec(id, { args: ["/bin/sh", "-c", script], env: [], ...user });
        const chunks = await Array.fromAsync(session.output, ({ data }) => data);
        expect(Buffer.concat(chunks).toString()).toMatch(/^0\nallowed\n(1001 29|7) 109\n$/);
      }
      await runtime.remove(id);
    });

    test("hooks of every stage run once, in order, with their variables", async () => {
      const log = join(rig.directory, `stages-${program}`);
      writeFileSync(log, "");
      const stages = [
        "prestart",
        "createRuntime",
        "createContainer",
        "startContainer",
        "poststart",
        "poststop",
      ];
      const devices = declare("stages", {
        mounts: [{ hostPath: log, containerPath: log, options: ["bind"] }],
        hooks: stages.map((hookName) => ({
          hookName,
          path: "/bin/sh",
          // Like a real hook, this one reads the state that the runtime writes to its input.
          args: ["sh", "-c", 'read -r state; echo $STAGE >>"$0"', log],
          env: [`STAGE=${hookName}`],
        })),
      });
      await outputOf("true", { runtime: program, devices });
      const ran = readFileSync(log, "utf8").trim().split("\n");
      // runc runs `poststart` during the creation.
      expect(ran.filter((stage) => stage !== "poststart")).toEqual(stages.toSpliced(4, 1));
      expect(ran).toHaveLength(stages.length);
    });

    test("a failed hook stops the start, and the error names it", async () => {
      const hooks = [{ hookName: "createContainer", path: "/bin/sh", args: ["sh", "-c", "exit 3"] }];
      await expect(
        start("true", { runtime: program, devices: declare("failing", { hooks }) }),
      ).rejects.toThrow(/hook/);
    });

    test("a privileged container gets the devices and libraries too", async () => {
      const changes = { runtime: program, devices: [gpu("0")], privileged: true } as const;
      expect(await outputOf(listing, changes)).toMatch(/^\/dev\/gpu0 .*^library$/ms);
    });
  });

  test("with readOnlyRoot, a hook can write to the root under runc, and crun is refused", async () => {
    const script = "cat /usr/lib/gpu/libfake.so.1; busybox touch /file";
    const changes = { devices: [gpu("0")], readOnlyRoot: true };
    expect(await outputOf(script, changes)).toBe("library\ntouch: /file: Read-only file system\n");
    await expect(start(script, { ...changes, runtime: "crun" })).rejects.toThrow("use the runtime runc");
  });

  test("a device that no file declares is refused, and leaves no container", async () => {
    await expect(start("true", { devices: [gpu("7")] })).rejects.toThrow(
      "example.com/gpu=7 is not available: no spec file",
    );
    expect((await runtime.list()).map(({ id }) => id)).not.toContain(`cdi-${containers}`);
  });
});
