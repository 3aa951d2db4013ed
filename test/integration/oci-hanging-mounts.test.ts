/** Tests of volumes with `mayHang`, which the runtime touches only through a child process. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import {
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { processesWithArgument } from "../../src/linux/processes.ts";
import { stagingDirectory } from "../../src/adapters/runtimes/oci/mounts/staging.ts";
import { programOutput } from "../../src/linux/run-program.ts";
import type { ContainerMount, ContainerRuntime, ContainerSpec } from "../../src/ports/container-runtime.ts";
import { waitFor } from "../wait-for.ts";
import { mountDeadFileSystem } from "./dead-file-system.ts";
import { canRun, containerPrograms } from "./machine-needs.ts";
import { makeOciRig, type OciRig } from "./oci-rig.ts";

describe.if(canRun("volumes that may hang", containerPrograms))("a volume that may hang", () => {
  let rig: OciRig;
  let runtime: ContainerRuntime;
  let source: string;

  beforeEach(() => {
    rig = makeOciRig({ parallelMax: 1, permitMs: 3_600_000 });
    runtime = rig.open();
    source = join(rig.directory, "volume");
    mkdirSync(source);
    mkdirSync(join(rig.layer, "data"));
    writeFileSync(join(rig.layer, "data/seed"), "seed");
    chownSync(join(rig.layer, "data"), 70, 70);
  });
  afterEach(async () => {
    await runtime.close();
    await rig.dispose();
  });

  const volume = (more: { readonly subpath?: string; readonly target?: string } = {}): ContainerMount => ({
    kind: "bind",
    source,
    target: "/data",
    readOnly: false,
    isVolume: true,
    mayHang: true,
    ...more,
  });
  const bundleOf = (id: string): string => join(rig.options.root, "containers", id);
  const run = async (script: string, more: Partial<ContainerSpec>): Promise<void> => {
    await runtime.create({ ...rig.spec("script", ["/bin/sh", "-c", script]), ...more });
    await runtime.start("script");
    const exited = await waitFor("the script has exited", async () =>
      (await runtime.list()).find(({ phase }) => phase === "exited"),
    );
    expect(exited.exitCode).toBe(0);
  };

  test("is populated and has subpaths and nested files, which releaseVolumes unmounts", async () => {
    await run("cat /data/seed /data/nested >/part/out", {
      mounts: [volume(), volume({ target: "/part", subpath: "a/b" })],
      files: [{ path: "/data/nested", content: " nested", mode: 0o600, secret: true }],
    });
    expect(readFileSync(join(source, "a/b/out"), "utf8")).toBe("seed nested");
    expect(await Array.fromAsync(await runtime.copyOut("script", "/part/out"))).not.toBeEmpty();
    await runtime.releaseVolumes?.("script");
    expect(existsSync(stagingDirectory(bundleOf("script")))).toBe(false);
    expect(await runtime.copyOut("script", "/part/out").catch(String)).toContain("/part is not mounted");
    expect(await runtime.list()).toHaveLength(1);
  });

  test("gets the image's owner but no files if it is a whole file system", async () => {
    await programOutput(["mount", "-t", "tmpfs", "-o", "mode=755", "none", source]);
    try {
      mkdirSync(join(source, "lost+found"));
      await run("echo >/data/own", { mounts: [volume()], user: "70" });
      expect([statSync(source).uid, ...readdirSync(source).toSorted()]).toEqual([70, "lost+found", "own"]);
    } finally {
      await programOutput(["umount", "--lazy", source]);
    }
  });

  test("gets a new subpath although root may not change its owner, as with root_squash", async () => {
    chownSync(source, 70, 70);
    await runtime.close();
    runtime = rig.open({
      bundleCommand: ["setpriv", "--bounding-set=-chown", "--inh-caps=-chown", ...rig.options.bundleCommand],
    });
    await run("true", { mounts: [volume({ target: "/part", subpath: "new" })] });
    expect(statSync(join(source, "new")).uid).toBe(0);
  });

  test("reports an unsafe subpath with the same error code as a plain volume", async () => {
    symlinkSync("other", join(source, "link"));
    const failure = await run("true", { mounts: [volume({ subpath: "link" })] }).catch(
      (error: unknown) => error,
    );
    expect(failure).toMatchObject({ info: { code: "bad-spec" } });
  });

  test("a create that hangs without such a volume gives its permit to the next container", async () => {
    const conmonPath = join(rig.directory, "conmon");
    const wait = `case "$*" in */containers/held*) until [ -e "$0.go" ]; do sleep 0.05; done;; esac`;
    writeFileSync(conmonPath, `#!/bin/sh\n${wait}\nexec conmon "$@"\n`, { mode: 0o755 });
    await runtime.close();
    runtime = rig.open({ conmonPath, permitMs: 10 });
    const held = runtime.create(rig.spec("held", ["true"]));
    try {
      await run("true", {});
      expect(await runtime.list()).toHaveLength(1);
    } finally {
      writeFileSync(`${conmonPath}.go`, "");
      await held;
    }
  });

  test.if(existsSync("/dev/fuse"))(
    "does not delay another container, and its create can be cancelled",
    async () => {
      using _dead = mountDeadFileSystem(source);
      const plain: ContainerMount = {
        kind: "bind",
        source: `${source}-plain`,
        target: "/plain",
        readOnly: false,
        isVolume: true,
      };
      mkdirSync(plain.source);
      const cancel = new AbortController();
      const spec = { ...rig.spec("held", ["true"]), mounts: [volume(), plain] };
      const held = runtime.create(spec, cancel.signal).catch(() => "failed");
      await waitFor("the child runs", async () => processesWithArgument(bundleOf("held"))[0]);
      await run("true", { mounts: [plain] });
      cancel.abort();
      expect(await held).toBe("failed");
      expect(existsSync(bundleOf("held"))).toBe(false);
    },
  );
});
