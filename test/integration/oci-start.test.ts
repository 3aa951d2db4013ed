import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { closeSync, existsSync, openSync, readdirSync, readFileSync, readSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { readCgroupTree } from "../../src/adapters/runtimes/monitored/cgroups/cgroups.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, containerPrograms } from "./machine-needs.ts";
import { makeOciRig, type OciRig } from "./oci-rig.ts";

const runsHere = canRun("container starts through runc's exec FIFO", containerPrograms);
const forever = ["/bin/sleep", "100000"];

describe.if(runsHere)("starting through runc's exec.fifo", () => {
  let rig: OciRig;
  let runtime: ContainerRuntime;

  beforeEach(async () => {
    rig = makeOciRig();
    runtime = rig.open();
    await runtime.create(rig.spec("one", forever));
  });
  afterEach(async () => {
    await runtime.close();
    await rig.dispose();
  });

  const gate = () => join(rig.options.root, "runtime", "one", "exec.fifo");
  const pid = () => Number(readFileSync(join(rig.options.root, "containers", "one", "pid"), "utf8"));
  const program = () => readFileSync(`/proc/${pid()}/cmdline`, "utf8").split("\0")[0];
  const runcStatus = async (): Promise<unknown> => {
    const state = ["runc", `--root=${join(rig.options.root, "runtime")}`, "state", "one"];
    const answer: unknown = JSON.parse(await new Response(Bun.spawn(state).stdout).text());
    return typeof answer === "object" && answer !== null && "status" in answer ? answer.status : answer;
  };

  test("the program starts, and runc reports it as running", async () => {
    expect(await runcStatus()).toBe("created");
    await runtime.start("one");
    await waitFor("the program starts", async () => program() === "/bin/sleep" || undefined);
    expect(await runcStatus()).toBe("running");
  });

  test("the next agent completes a start that was interrupted after the program began", async () => {
    const reader = openSync(gate(), "r");
    expect(readSync(reader, new Uint8Array(1))).toBe(1);
    closeSync(reader);
    await waitFor("the program starts", async () => program() === "/bin/sleep" || undefined);
    expect(existsSync(gate())).toBe(true);
    const before = pid();
    const next = rig.open();
    await next.start("one");
    await next.close();
    expect(await runcStatus()).toBe("running");
    expect([pid(), program()]).toEqual([before, "/bin/sleep"]);
  });

  /** Returns the processes that wait to read this container's FIFO. */
  const readers = (): readonly number[] =>
    readdirSync("/proc")
      .filter((name) => /^\d+$/.test(name))
      .map(Number)
      .filter((id) => argumentsOf(id).includes(gate()));
  const argumentsOf = (id: number): readonly string[] => {
    try {
      return readFileSync(`/proc/${id}/cmdline`, "utf8").split("\0");
    } catch {
      return [];
    }
  };

  test("the program starts even if the FIFO's reader was killed", async () => {
    for (const id of readers()) process.kill(id, "SIGKILL");
    await runtime.start("one");
    await waitFor("the program starts", async () => program() === "/bin/sleep" || undefined);
    expect(await runcStatus()).toBe("running");
  });

  test("removing a container before its start also stops the FIFO's reader", async () => {
    await waitFor("the FIFO has a reader", async () => readers().length === 1 || undefined);
    await runtime.remove("one");
    await waitFor("the FIFO has no reader", async () => readers().length === 0 || undefined);
  });

  test("a container killed before its start is reported as exited", async () => {
    process.kill(pid(), "SIGKILL");
    await runtime.start("one").catch(() => {});
    const status = await waitFor("the exit is reported", async () =>
      (await runtime.list()).find(({ phase }) => phase === "exited"),
    );
    expect(status).toMatchObject({ id: "one", exitCode: 137 });
  });

  /** Starts and removes a container through a script named `runc`, and returns the subcommands that it ran. */
  async function runcCalls(beforeCreate = ":"): Promise<readonly string[]> {
    const { root, cgroupParent } = rig.options;
    const script = `echo $2 >>${root}/calls; [ $2 = create ] && ${beforeCreate}; exec ${Bun.which("runc")} "$@"`;
    writeFileSync(join(root, "runc"), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    const cgroups = () => readCgroupTree().mounts.filter((one) => existsSync(`${one}${cgroupParent}/two`));
    await runtime.create({ ...rig.spec("two", forever), runtime: join(root, "runc") });
    await runtime.start("two");
    expect(cgroups()).not.toEqual([]);
    await runtime.remove("two");
    expect(cgroups()).toEqual([]);
    expect(readdirSync(join(root, "runtime"))).toEqual(["one"]);
    return readFileSync(join(root, "calls"), "utf8").trim().split("\n");
  }

  test("runc runs once in a container's life, and no state or cgroup remains", async () => {
    expect(await runcCalls()).toEqual(["create"]);
  });

  test("a poststop hook that a wrapper has added runs at the removal", async () => {
    const mark = join(rig.options.root, "stopped");
    const hooks = JSON.stringify({ poststop: [{ path: Bun.which("touch"), args: ["touch", mark] }] });
    expect(await runcCalls(`sed -i 's|^{|{"hooks":${hooks},|' config.json`)).toEqual(["create", "delete"]);
    expect(existsSync(mark)).toBe(true);
  });
});
