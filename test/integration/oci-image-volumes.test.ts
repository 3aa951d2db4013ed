/** Tests that data in an image's declared volumes survives a container restart. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { chownSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { moveDirectory } from "../../src/linux/move-directory.ts";
import { defined } from "../../src/model/assert.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, containerPrograms } from "./machine-needs.ts";
import { makeOciRig, type OciRig } from "./oci-rig.ts";

const runsHere = canRun("image volumes", containerPrograms);

describe.if(runsHere)("image volumes", () => {
  let rig: OciRig;
  let runtime: ContainerRuntime;
  let layer: string;

  beforeEach(() => {
    rig = makeOciRig();
    runtime = rig.open();
    layer = join(rig.directory, "image");
    mkdirSync(join(layer, "data"), { recursive: true, mode: 0o700 });
    writeFileSync(join(layer, "data/first"), "the image's\n");
    chownSync(join(layer, "data"), 1000, 1001);
  });
  afterEach(async () => {
    await runtime.close();
    await rig.dispose();
  });

  /** Runs a script to completion and returns its output. */
  const run = async (id: string, script: string, more: object = {}): Promise<string> => {
    const spec = rig.spec(id, ["/bin/sh", "-c", script]);
    const volumes = { layers: [...spec.layers, layer], imageVolumes: ["/data", "/new/deep"] };
    await runtime.create({ ...spec, ...volumes, ...more });
    await runtime.start(id);
    await waitFor(`${id} has exited`, async () =>
      (await runtime.list()).find((one) => one.id === id)?.phase === "exited" ? true : undefined,
    );
    const lines: string[] = [];
    for await (const { text } of runtime.logs(id, { follow: false, signal: new AbortController().signal }))
      lines.push(text);
    return lines.join("\n");
  };
  const kept = (): readonly string[] => readdirSync(join(rig.options.root, "volumes"));

  test("persist across replacements and agent restarts, and are removed with the last container", async () => {
    const script =
      "busybox stat -c '%a %u %g' /data; cat /data/first; echo row >> /data/rows; echo x > /new/deep/x; echo x > /root-file";
    expect(await run("db-0", script)).toBe("700 1000 1001\nthe image's");
    await runtime.close();
    runtime = rig.open();
    const said = await run("db-1", "cat /data/rows; echo row >> /data/rows; ls /new/deep /root-file", {
      replaces: "db-0",
    });
    expect(said).toContain("row\n");
    expect(said).toContain("/new/deep:\nx");
    expect(said).toContain("/root-file: No such file");
    const third = await run("db-2", "busybox wc -l < /data/rows", { replaces: "db-1", readOnlyRoot: true });
    expect(third).toEndWith("2");
    expect(kept()).toEqual(["db-0"]);
    await runtime.remove("db-2");
    expect(kept()).toEqual([]);
  });

  test("stay with the old container when its replacement fails", async () => {
    await run("db-0", "echo row > /data/rows");
    const unfit = run("db-1", "true", { replaces: "db-0", user: "nobody knows" });
    expect(await unfit.catch(() => "refused")).toBe("refused");
    expect(await run("db-2", "cat /data/rows", { replaces: "db-0" })).toEndWith("row");
  });

  test("can be moved out of an exited container, and then mounted as volumes", async () => {
    symlinkSync("/new/deep", join(layer, "link"));
    await run("db-0", "echo row > /data/rows; echo x > /link/x", { imageVolumes: ["/data", "/link"] });
    const mounts = [];
    for (const target of ["/data", "/link"]) {
      const source = join(rig.directory, `volume-${mounts.length}`);
      await moveDirectory(defined(await runtime.imageVolumeDirectory("db-0", target), target), source);
      expect(await runtime.imageVolumeDirectory("db-0", target)).toBeUndefined();
      mounts.push({ kind: "bind", source, target, readOnly: false, isVolume: true });
    }
    const script = "busybox stat -c '%a %u %g' /data; cat /data/first /data/rows /link/x";
    const said = await run("db-1", script, { replaces: "db-0", imageVolumes: ["/data", "/link"], mounts });
    expect(said).toBe("700 1000 1001\nthe image's\nrow\nx");
    for (const id of ["db-1", "gone"])
      for (const target of ["/data", "/link"])
        expect(await runtime.imageVolumeDirectory(id, target)).toBeUndefined();
  });

  test("are private to each container", async () => {
    await run("db-0", "echo row > /data/rows");
    expect(await run("other-0", "ls /data")).toBe("first");
    await runtime.remove("db-0");
    expect(kept()).toEqual(["other-0"]);
  });
});
