/** `muster apply --build` with a real buildah, and without a registry. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { canRun } from "../integration/machine-needs.ts";
import { binaryPath, run } from "./binary.ts";
import { installBuildah, writeWebContext } from "./buildah.ts";
import { Fleet } from "./fleet.ts";

const compose = `services:
  built:
    build: { context: ./my web, args: [TEXT] }
    deploy: { replicas: 2 }
`;

describe.skipIf(!canRun("apply --build", ["buildah", "runc", "busybox"]))("apply --build", () => {
  let fleet: Fleet;
  let folder: string;

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), "muster-builder-"));
    fleet = await Fleet.shared("building");
    installBuildah(join(folder, "bin"), join(folder, "storage"));
    writeFileSync(join(folder, "bin/docker"), "#!/bin/sh\necho no daemon >&2; exit 1\n", { mode: 0o755 });
    writeWebContext(join(folder, "my web"));
    writeFileSync(join(folder, "compose.yaml"), compose);
    mkdirSync(join(folder, "tmp"));
  });
  afterAll(async () => {
    await fleet.down();
    rmSync(folder, { recursive: true });
  });

  const muster = (text: string, ...args: string[]) =>
    run([binaryPath, ...args, "-n", "building", "-f", join(folder, "compose.yaml")], {
      ...fleet.environment("n1"),
      PATH: `${folder}/bin:${process.env["PATH"]}`,
      TMPDIR: join(folder, "tmp"),
      TEXT: text,
    });
  const page = () => fleet.text("n2", "exec", "built", "--", "/busybox", "cat", "/index.html");

  test("a service without an image is refused without the flag, or without a working builder", async () => {
    expect((await muster("", "apply")).errors).toContain("use muster apply --build");
    const docker = await muster("", "apply", "--build", "--builder", "docker");
    expect(docker).toMatchObject({
      code: 1,
      errors: expect.stringContaining("docker does not work (no daemon)"),
    });
  });

  test("replicas are replaced only when the built image changes", async () => {
    expect(await muster("one; $(two)", "apply", "--build", "--wait")).toMatchObject({ code: 0 });
    expect(await page()).toBe("one; $(two)\n");
    expect((await muster("one; $(two)", "apply", "--build")).out).toContain("unchanged");
    const changed = await muster("three", "apply", "--build", "--wait", "--json");
    expect(JSON.parse(changed.out)).toMatchObject([{ changed: true }]);
    expect(await page()).toBe("three\n");
  });

  test("a failed build changes nothing, and leaves no temporary file", async () => {
    const failed = await muster("broken", "apply", "--build");
    expect(failed).toMatchObject({ code: 1, errors: expect.stringContaining("cannot build building-built") });
    expect(await muster("", "plan", "--build", "--pull", "always")).toMatchObject({ code: 0 });
    expect(readdirSync(join(folder, "tmp"))).toEqual([]);
  });
});
