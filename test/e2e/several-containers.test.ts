/** Tests of a multi-container replica on one machine: start order, health, failures and shutdown. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { ContainerView } from "../../src/model/views.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const machine = "n1";
const name = "trio";

/** Returns a script that logs its start and its SIGTERM to the shared volume. */
function program(word: string): string {
  const loop = "while :; do sleep 3600 & wait $!; done";
  return `trap 'echo ${word} ends >>/data/story; exit 0' TERM; echo ${word} >>/data/story; ${loop}`;
}

describe.skipIf(missing.length > 0)("a replica of several containers", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await Fleet.up("trio", 1);
    const shell = (text: string): object => ({ entrypoint: ["/bin/sh", "-c", text] });
    const common = { image: fleet.image, mounts: ["data:/data"] };
    const manifest = {
      name,
      stopTimeout: "10s",
      initContainers: [{ ...common, name: "prepare", ...shell("echo prepare >>/data/story") }],
      containers: [
        {
          ...common,
          name: "app",
          ...shell(program("app")),
          preStop: { exec: ["/bin/sh", "-c", "echo hook >>/data/story"] },
          probes: {
            readiness: { exec: ["/bin/sh", "-c", "test -e /tmp/ready"], period: "1s", failureThreshold: 1 },
            // The threshold tolerates a late response on a busy machine.
            liveness: { exec: ["/bin/sh", "-c", "test ! -e /tmp/sick"], period: "1s", failureThreshold: 3 },
          },
        },
        { ...common, name: "helper", ...shell(program("helper")) },
      ],
    };
    const said = await fleet.withInput(machine, JSON.stringify(manifest), "apply", "-f", "-");
    expect(said).toMatchObject({ code: 0 });
  });
  afterAll(async () => fleet?.down());

  async function containers(): Promise<ReadonlyMap<string, ContainerView>> {
    const { replicas } = await fleet.inspect(machine, name);
    return new Map((replicas[0]?.containers ?? []).map((one) => [one.name, one]));
  }

  /** Returns the host PID of a container's PID 1. A container ID ends with its index and attempt. */
  function pidOf(index: number): number | undefined {
    return fleet.containers(name).find(({ container }) => container.includes(`-${index}-`, name.length + 3))
      ?.pids[0];
  }

  function loggedLines(): readonly string[] {
    const volumes = join(fleet.dataDirectory(machine), "volumes");
    const [deployment] = readdirSync(volumes);
    return readFileSync(join(volumes, deployment ?? "", "data", "story"), "utf8")
      .trim()
      .split("\n");
  }

  /** Waits until exactly these lines follow the first `from` lines. */
  async function untilLogged(from: number, lines: readonly string[]): Promise<void> {
    await waitFor(
      "all lines are written",
      async () => loggedLines().length >= from + lines.length || notYet(loggedLines().join(", ")),
    );
    expect(loggedLines().slice(from)).toEqual([...lines]);
  }

  async function untilRunning(count: number): Promise<void> {
    await waitFor(`${count} run`, async () => {
      const { running } = await fleet.inspect(machine, name);
      return running === count || notYet(`${running} run: ${await fleet.text(machine, "inspect", name)}`);
    });
  }

  const makeReady = (): Promise<string> => fleet.text(machine, "exec", name, "--", "touch", "/tmp/ready");

  test("starts in order, and counts as running once it is ready", async () => {
    await waitFor("its containers run", async () => (await containers()).get("helper")?.phase === "running");
    await untilLogged(0, ["prepare", "app", "helper"]);
    expect((await containers()).get("prepare")).toMatchObject({ phase: "completed", exitCode: 0 });
    expect((await fleet.inspect(machine, name)).running).toBe(0);
    expect(await fleet.text(machine, "ps")).toContain("not ready");
    await makeReady();
    await untilRunning(1);
  });

  test("a replica with host networking does not block the version that declares its port", async () => {
    const command = ["httpd", "-f", "-p", "8099", "-h", "/bin"];
    const first = { name: "late", image: fleet.image, network: "host", stopTimeout: "1s", command };
    for (const manifest of [first, { ...first, ports: [8099] }]) {
      const said = await fleet.withInput(machine, JSON.stringify(manifest), "apply", "-f", "-", "--wait");
      expect(said.code).toBe(0);
      await fleet.text(
        machine,
        "exec",
        "late",
        "--",
        "sh",
        "-c",
        "until wget -qO /dev/null http://127.0.0.1:8099/busybox; do sleep 0.1; done",
      );
    }
    await fleet.text(machine, "delete", "late", "--yes", "--wait");
  });

  test("its containers share network, hostname and IPC, and have separate filesystems", async () => {
    const seen = async (container: string, ...words: readonly string[]): Promise<string> =>
      fleet.text(machine, "exec", name, "-c", container, "--", ...words);
    expect(await seen("helper", "hostname")).toBe(`${name}-0\n`);
    for (const namespace of ["net", "ipc"]) {
      const path = `/proc/1/ns/${namespace}`;
      expect([namespace, await seen("app", "readlink", path)]).toEqual([
        namespace,
        await seen("helper", "readlink", path),
      ]);
    }
    expect(await seen("app", "ls", "/tmp")).toContain("ready");
    expect(await seen("helper", "ls", "/tmp")).not.toContain("ready");
  });

  test("only the container that fails its liveness probe is restarted", async () => {
    const helper = pidOf(2);
    await fleet.text(machine, "exec", name, "--", "touch", "/tmp/sick");
    await waitFor("the container is restarted", async () => (await containers()).get("app")?.restarts === 1);
    expect(pidOf(2)).toBe(defined(helper));
    await makeReady();
    await untilRunning(1);
    const events = await fleet.text(machine, "events", name);
    expect(events).toContain("liveness probe failed: exited with 1");
  });

  test("its containers survive a killed agent, and the next agent adopts them", async () => {
    const before = [pidOf(1), pidOf(2)];
    await fleet.lab("kill-agent", machine);
    await fleet.lab("start-agent", machine);
    await untilRunning(1);
    expect([pidOf(1), pidOf(2)]).toEqual(before);
  });

  test("a container whose conmon is killed is replaced, and the old process is stopped", async () => {
    const helper = defined(pidOf(2));
    process.kill(monitorOf(helper), "SIGKILL");
    await waitFor(
      "the container is replaced",
      async () => (await containers()).get("helper")?.restarts === 1,
    );
    await untilRunning(1);
    expect(fleet.containers(name).length).toBe(2);
    expect(pidOf(2)).not.toBe(helper);
    await waitFor("the replacement has started", async () => loggedLines().at(-1) === "helper");
  });

  test("restarts from the beginning after a power loss, and keeps its volume", async () => {
    const before = loggedLines().length;
    await fleet.lab("kill", machine);
    await fleet.lab("start", machine);
    await untilLogged(before, ["prepare", "app", "helper"]);
    expect(loggedLines()[0]).toBe("prepare");
  });

  test("stops in reverse order, runs the hook first, and leaves nothing behind", async () => {
    const before = loggedLines().length;
    await fleet.text(machine, "delete", name, "--yes", "--wait");
    await untilLogged(before, ["helper ends", "hook", "app ends"]);
    await waitFor("nothing runs", async () => fleet.containers(name).length === 0);
    await waitFor("its containers are gone", async () => {
      const left = readdirSync(join(fleet.dataDirectory(machine), "containers")).filter((one) =>
        one.startsWith(name),
      );
      return left.length === 0 || notYet(left.join(", "));
    });
  });
});

function defined(pid: number | undefined): number {
  if (pid === undefined) throw new Error("no process of that container");
  return pid;
}

/** Returns the PID of conmon, which is the parent of the process that it monitors. */
function monitorOf(pid: number): number {
  const parent = /^PPid:\s+(\d+)$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1];
  const monitor = Number(parent ?? 0);
  if (!readFileSync(`/proc/${monitor}/cmdline`, "utf8").includes("conmon"))
    throw new Error(`process ${monitor} is no monitor`);
  return monitor;
}
