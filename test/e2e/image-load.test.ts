/** An image that is loaded on one machine runs on all of them, without a registry. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { buildBusyboxImage } from "../integration/registry.ts";
import { isLong } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools, mustRun } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

/** No registry listens at this address. */
const image = "localhost:1/app:1";

describe.skipIf(missing.length > 0)("image load", () => {
  let fleet: Fleet;
  /** The machine that got no copy from the first load. */
  let spare: string;
  const layout = () => join(fleet.directory, "app", "layout");
  const configure = (...flags: readonly string[]) =>
    mustRun(["umoci", "config", "--image", `${layout()}:1`, ...flags]);
  const load = async (machine: string, build: number): Promise<string> => {
    await configure("--config.env", `BUILD=${build}`);
    return fleet.text(machine, "image", "load", layout(), "--name", image);
  };
  const manifest = async (more: object = {}): Promise<string> => {
    const path = join(fleet.directory, "app.yaml");
    const spec = {
      name: "app",
      image,
      command: ["sleep", "1000"],
      stopTimeout: "0s",
      place: { on: [`node=${spare}`] },
    };
    await Bun.write(path, JSON.stringify({ ...spec, ...more }));
    return path;
  };
  const untilBuild = (build: number) =>
    waitFor(`build ${build} runs`, async () => {
      const { out, errors } = await fleet.on("n2", "exec", "app", "--", "env");
      return out.includes(`BUILD=${build}`) || notYet(out + errors);
    });

  beforeAll(async () => {
    fleet = await Fleet.up("load", 4);
    await fleet.untilAllAlive();
    await buildBusyboxImage(join(fleet.directory, "app"), layout(), "1");
  });
  afterAll(async () => fleet?.down());

  test("an image loaded on n1 starts on a machine without a copy after n1 has died", async () => {
    const out = await load("n1", 1);
    expect(out).toMatch(/ on n1, n\d, n\d\n$/);
    for (const machine of fleet.machines)
      expect(await fleet.client(machine).images()).toHaveLength(out.includes(machine) ? 1 : 0);
    spare = defined(
      fleet.machines.find((machine) => !out.includes(machine)),
      "a machine without a copy",
    );
    await fleet.lab("kill", "n1");
    await fleet.untilDead("n2", "n1");
    await fleet.text("n2", "apply", "-f", await manifest(), "--wait");
    await untilBuild(1);
    expect(fleet.containers("app")).toMatchObject([{ machine: spare }]);
  });

  test("another namespace runs the image only after the command that its error names", async () => {
    const once = ["run", "--rm", "-n", "other", "--pull", "never", image, "--", "env"];
    const { code, errors } = await fleet.on(spare, ...once);
    const command = `muster image save ${image} | muster image load -n other -`;
    expect([code, errors]).toEqual([125, expect.stringContaining(command)]);
    const archive = join(fleet.directory, "app.tar");
    await fleet.text("n2", "image", "save", image, "-o", archive);
    await fleet.text("n2", "image", "load", "-n", "other", archive);
    expect(await fleet.text(spare, ...once)).toContain("BUILD=1");
  });

  describe.if(isLong)("in the long run", () => {
    test("a newer build is deployed on request, and a rollback restores the older one", async () => {
      await load("n3", 2);
      await fleet.text("n4", "apply", "-f", await manifest(), "--pull", "always", "--wait");
      await untilBuild(2);
      await fleet.text("n2", "rollout", "undo", "app", "--wait");
      await untilBuild(1);
    });

    test("a one-off run and a job use the newest build", async () => {
      expect(await fleet.text("n2", "run", "--rm", "--pull", "never", image, "--", "env")).toContain(
        "BUILD=2",
      );
      const job = await manifest({ name: "job", command: ["env"], job: { completions: 1 } });
      await fleet.text("n2", "apply", "-f", job, "--wait");
      expect(await fleet.text("n2", "logs", "job")).toContain("BUILD=2");
    });

    test("image rm deletes all builds from all running machines", async () => {
      for (const name of ["app", "job"]) await fleet.text("n2", "delete", name, "--yes", "--wait");
      await fleet.text("n3", "image", "rm", image);
      for (const machine of ["n2", "n3", "n4"]) expect(await fleet.client(machine).images()).toEqual([]);
    });

    test("an archive for another architecture is refused with a remedy", async () => {
      await configure("--architecture", "s390x");
      const { code, errors } = await fleet.on("n2", "image", "load", layout(), "--name", image);
      expect([code, errors]).toEqual([1, expect.stringContaining("build the image for linux/")]);
    });
  });
});
