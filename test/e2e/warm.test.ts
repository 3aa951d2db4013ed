/** Warm and sleeping VMs in a lab of one. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "bun:test";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { vmPrograms } from "../integration/vm-rig.ts";
import { canRun } from "../integration/machine-needs.ts";
import { isLong } from "../rounds.ts";
import { vmGuest } from "../vm-guest.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { Fleet } from "./fleet.ts";

/** Serves a value that is chosen at the program's start. The port opens late, so an early snapshot would show. */
const program = `trap 'exit 0' TERM; sleep 1; mkdir /www; cat /proc/sys/kernel/random/uuid >/www/index.html
busybox httpd -p 80 -h /www; sleep 9999 & wait`;

describe.skipIf(!isLong || !canRun("warm VMs", vmPrograms))("warm and sleeping VMs", () => {
  let fleet: Fleet;

  const replicas = async () => (await fleet.inspect("n1", "web")).replicas;
  const request = (url = "http://127.0.0.1:8080") =>
    fleet.lab("exec", "n1", "--", "curl", "-fsS", "--noproxy", "*", url);
  const snapshots = () => readdirSync(join(fleet.dataDirectory("n1"), "runtimes/vm/snapshots"));
  const untilAsleep = () =>
    waitFor("web sleeps", async () => {
      const [replica] = await replicas();
      return replica?.sleep === "asleep" || notYet(JSON.stringify(replica));
    });

  async function apply(fields: object): Promise<void> {
    const web = {
      name: "web",
      image: fleet.image,
      runtime: "vm",
      ports: ["8080:80"],
      resources: { memory: "64Mi" },
    };
    const manifest = JSON.stringify({
      ...web,
      command: ["/bin/sh", "-c", program.replaceAll("\n", "; ")],
      ...fields,
    });
    expect(
      await fleet.withInput("n1", manifest, "apply", "-f", "-", "--wait", "--timeout", "9m"),
    ).toMatchObject({ code: 0 });
  }

  beforeAll(async () => {
    fleet = await Fleet.up("warm", 1, { flags: ["--vm-dir", await vmGuest()] });
  });
  beforeEach(() => fleet.reset());
  afterAll(async () => fleet?.down());

  test("replicas that start together are clones of the first, each with its own identity", async () => {
    const count = 11;
    await apply({ warm: true, replicas: count });
    const script = `cat /www/index.html /proc/sys/kernel/random/uuid; busybox hostname; busybox hostname -i
      busybox ip -o -4 address show eth0; busybox wget -qO- http://web`;
    const outputs: string[][] = [];
    for (let replica = 0; replica < count; replica++)
      outputs.push(
        (await fleet.text("n1", "exec", `web/${replica}`, "--", "sh", "-c", script)).trim().split("\n"),
      );
    const distinct = outputs[0]?.map((_, line) => new Set(outputs.map((lines) => lines[line])).size);
    expect(distinct).toEqual([1, count, count, count, count, 1]);
    expect(await fleet.text("n1", "ps")).toMatch(/ (kvm|emulated), snapshot /);
    await fleet.text("n1", "delete", "web", "--yes", "--wait");
    expect(snapshots()).toEqual([]);
  });

  for (const warm of [true, false])
    test(`a ${warm ? "warm" : "plain"} VM sleeps and wakes in both modes, also after an agent restart`, async () => {
      for (const sleep of ["stop", "freeze"]) {
        await apply({ warm, scale: { min: 0, idle: "2s", wait: "2m", sleep } });
        const before = await request();
        await untilAsleep();
        if (sleep === "stop") await waitFor("no process is left", () => fleet.containers("web").length === 0);
        await fleet.lab("kill-agent", "n1");
        await fleet.lab("start-agent", "n1");
        expect((await request()) === before).toBe(warm || sleep === "freeze");
        await waitFor("the guest's clock has caught up", async () => {
          const seconds = Date.now() / 1_000;
          return Number(await fleet.text("n1", "exec", "web", "--", "busybox", "date", "+%s")) > seconds - 2;
        });
      }
      expect(await replicas()).toMatchObject([{ ready: true, restarts: 0 }]);
    });

  test("a VM without declared ports wakes for a client", async () => {
    await apply({ ports: [], scale: { min: 0, idle: "2s", wait: "2m", sleep: "stop" } });
    await untilAsleep();
    const output = await fleet.text(
      "n1",
      "run",
      "--rm",
      fleet.image,
      "--",
      "busybox",
      "wget",
      "-qO-",
      "http://web",
    );
    expect(output).toMatch(/^[0-9a-f-]{36}$/m);
  });

  test("a VM with a terminal and an exec probe is cloned, and muster down removes its snapshot", async () => {
    const readiness = {
      exec: ["busybox", "wget", "-qO-", "http://127.0.0.1"],
      period: "30s",
      timeout: "30s",
    };
    await apply({ warm: true, replicas: 2, stdin: true, tty: true, probes: { readiness } });
    const page = (replica: string) => fleet.text("n1", "exec", replica, "--", "cat", "/www/index.html");
    expect(await page("web/1")).toBe(await page("web/0"));
    await fleet.text("n1", "down");
    expect(snapshots()).toEqual([]);
  });
});
