/** The web service of demo.sh on each runtime in turn, in a lab of three. Only `runtime` differs between them. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { canRun } from "../integration/machine-needs.ts";
import { vmPrograms } from "../integration/vm-rig.ts";
import { isLong } from "../rounds.ts";
import { buildUnikernel } from "../unikernel.ts";
import { vmGuest } from "../vm-guest.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { startDaemon } from "./daemons.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet } from "./fleet.ts";
import { addressOf } from "./ingress-lab.ts";
import { Requests } from "./requests.ts";

const demo = await Bun.file(join(import.meta.dir, "../../demo.sh")).text();
const page = defined(/bin\/page" <<'SH'\n([^]*?)\nSH\n/.exec(demo)?.[1], "the web server of demo.sh");
const programs = [...vmPrograms, "as", "containerd", "dockerd"];
const replicas = isLong ? 3 : 1;
const response = /^web-\d+ answers\n$/;

describe.skipIf(!canRun("one spec on every runtime", programs))("one spec on every runtime", () => {
  let fleet: Fleet;

  const urlOf = (machine: string) => `http://${addressOf(machine)}:8080/`;
  const byPort = (machine: string) =>
    fleet.inSwitch("curl", "-fsS", "-m", "20", "--noproxy", "*", urlOf(machine));
  const host = () => defined(fleet.containers("web")[0], "a replica of web").machine;
  const containers = () => fleet.containers("web").map(({ container }) => container);

  async function apply(runtime: string, version: string): Promise<void> {
    const manifest = {
      ...{ name: "web", image: "page:1", runtime, replicas, ports: ["8080:80"] },
      ...{ env: { VERSION: version }, resources: { memory: "32Mi" }, update: { watch: "1s" } },
    };
    const words = ["apply", "-f", "-", "--wait", "--timeout", "8m"];
    expect(await fleet.withInput("n1", JSON.stringify(manifest), ...words)).toMatchObject({ code: 0 });
    await fleet.untilExactly("n1", "web", replicas);
  }

  async function withoutFailedRequests(work: () => Promise<void>): Promise<void> {
    const requests = new Requests(fleet, fleet.machines.map(urlOf));
    await work().finally(() => requests.end());
    expect((await requests.end()).failures).toEqual([]);
  }

  const untilServed = (machine: string) =>
    waitFor(`${machine} serves web`, async () => {
      const text = await byPort(machine).catch(String);
      return response.test(text) || notYet(text);
    });

  beforeAll(async () => {
    fleet = await Fleet.up("runtimes", 3, { flags: ["--vm-dir", await vmGuest()] });
    await pushExampleImages(fleet, { "library/page:1": { scripts: { page }, settings: ["cmd=page"] } });
    await apply("runc", "2");
  });
  afterAll(async () => fleet?.down());

  const runtimes = isLong ? (["vm", "containerd", "docker"] as const) : (["vm", "containerd"] as const);
  describe.each([...runtimes])("%s", (runtime) => {
    async function startDaemons(): Promise<void> {
      if (runtime !== "vm")
        await Promise.all(fleet.machines.map((machine) => startDaemon(fleet, machine, runtime)));
    }

    test("the service changes to the runtime without a failed request", async () => {
      await startDaemons();
      for (const machine of fleet.machines) await untilServed(machine);
      const replaced = fleet.containers("web");
      await withoutFailedRequests(async () => {
        // The long run also updates the service on the new runtime.
        for (const version of isLong ? ["1", "2"] : ["2"]) await apply(runtime, version);
      });
      for (const { machine, container } of fleet.containers("web"))
        expect(readdirSync(join(fleet.dataDirectory(machine), "runtimes", runtime, "containers"))).toContain(
          container,
        );
      expect(await fleet.text("n2", "exec", "web", "--", "sh", "-c", "echo $VERSION")).toBe("2\n");
      for (const { machine, container } of replaced) {
        const log = new Bun.Glob(`containers/old-logs/*/${container}/log`);
        await waitFor(
          "the replaced container's log is kept",
          () => [...log.scanSync(fleet.dataDirectory(machine))].length === 1,
        );
      }
      if (runtime === "vm") expect(await fleet.text("n3", "ps")).toMatch(/emulated|kvm/);
    });

    test("clients reach the service by name and by port", async () => {
      const wget = ["--", "wget", "-qO-", "http://web/"];
      expect(await fleet.text("n2", "run", "--rm", "page:1", ...wget)).toMatch(response);
      expect(await fleet.text("n2", "exec", "web", ...wget)).toMatch(response);
      for (const machine of fleet.machines) expect(await byPort(machine)).toMatch(response);
    });

    test("the replica keeps serving when its agent is killed", async () => {
      const [machine, before] = [host(), containers()];
      await withoutFailedRequests(async () => {
        await fleet.lab("kill-agent", machine);
        await fleet.lab("start-agent", machine);
        await fleet.untilAllAlive();
        await fleet.untilExactly(machine, "web", replicas);
      });
      expect(containers()).toEqual(before);
      expect(await fleet.text(machine, "logs", "web")).toContain("serving as web-");
      expect(await fleet.text(machine, "exec", "web", "--", "hostname")).toStartWith("web-");
    });

    test.if(isLong || runtime === "containerd")(
      "the replica moves after a power cut, and its machine returns without it",
      async () => {
        const machine = host();
        const witness = defined(
          fleet.machines.find((other) => other !== machine),
          "another machine",
        );
        await fleet.lab("kill", machine);
        await fleet.untilExactly(witness, "web", replicas);
        await untilServed(witness);
        expect(fleet.containers("web").map((one) => one.machine)).not.toContain(machine);
        await fleet.lab("start", machine);
        await startDaemons();
        await fleet.untilAllAlive();
        const state = join(fleet.dataDirectory(machine), "runtimes", runtime, "containers");
        await waitFor(`${machine} removes the old container`, () => readdirSync(state).length === 0);
      },
    );
  });

  test("image prune removes the root disks of an unused image", async () => {
    const disks = () => [
      ...new Bun.Glob("*/runtimes/vm/images/*/root.erofs").scanSync(join(fleet.directory, "lab")),
    ];
    expect(disks()).not.toEqual([]);
    await fleet.reset();
    await waitFor("the disks are removed", async () => {
      for (const machine of fleet.machines) await fleet.text(machine, "image", "prune", "--all");
      return disks().length === 0;
    });
  });

  test.if(process.arch === "x64")("a unikernel's output and exit code reach muster run", async () => {
    // In a namespace with an editor, the agent restricts the capabilities of Linux containers.
    await fleet.text("n1", "access", "add", "nobody", "--role", "editor", "-n", "default");
    const root = await buildUnikernel(fleet.directory);
    await pushExampleImages(fleet, { "library/kernel:1": { trees: [root], settings: [] } });
    const flags = ["--rm", "--runtime", "vm", "--vm-boot", join(root, "kernel")];
    expect(
      await fleet.on("n1", "run", ...flags, "kernel:1", "--", "7hello from $(MUSTER_IPV4)\n"),
    ).toMatchObject({
      code: 7,
      out: expect.stringMatching(/^hello from \d+\.\d+\.\d+\.\d+\n$/),
    });
  });
});
