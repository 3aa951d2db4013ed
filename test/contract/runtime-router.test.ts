import { beforeEach, expect, test } from "bun:test";
import type { ContainerSpec, ContainerStatus } from "../../src/ports/container-runtime.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { MemoryMachine, waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { MemoryRuntime } from "../../src/adapters/runtimes/memory-runtime.ts";
import { RuntimeRouter } from "../../src/adapters/runtimes/runtime-router.ts";

const program = { ...waitingProgram, output: [{ stream: "stdout" as const, text: "here" }] };
let images: MemoryMachine;
let programs: MemoryMachine;
const open = (): RuntimeRouter =>
  new RuntimeRouter({
    oci: new MemoryRuntime({ machine: images }),
    process: new MemoryRuntime({ machine: programs }),
  });

beforeEach(() => {
  const clock = new SystemClock();
  images = new MemoryMachine({ clock }, { programOf: () => program });
  programs = new MemoryMachine({ clock }, { programOf: () => program });
});

const spec = (id: string, runtime?: string): ContainerSpec => ({
  id,
  labels: {},
  layers: [],
  args: ["x"],
  env: [],
  workingDirectory: "/",
  user: "",
  hostname: "h",
  cpuMillis: 0,
  memoryBytes: 0,
  ...(runtime === undefined ? {} : { runtime }),
});
const ids = (machine: MemoryMachine): readonly string[] => machine.all().map((one) => one.spec.id);

test("the spec selects the runtime, and list covers all runtimes", async () => {
  const router = open();
  await router.create(spec("a"));
  await router.create(spec("b", "process"));
  await router.create(spec("c", "crun"));
  await router.create(spec("d", "/opt/bin/runc"));
  expect(ids(images)).toEqual(["a", "c", "d"]);
  expect(ids(programs)).toEqual(["b"]);
  expect((await router.list()).map(({ id }) => id).toSorted()).toEqual(["a", "b", "c", "d"]);
});

test("later calls go to the container's runtime, also after an agent restart", async () => {
  const first = open();
  for (const [id, runtime] of [["a"], ["b", "process"]] as const) await first.create(spec(id, runtime));
  await first.close();
  const router = open();
  const ended: ContainerStatus[] = [];
  const stop = router.watch((status) => ended.push(status));
  for (const id of ["a", "b"]) {
    await router.start(id);
    const lines: string[] = [];
    for await (const { text } of router.logs(id, { follow: false, signal: new AbortController().signal }))
      lines.push(text);
    expect(lines).toEqual(["here"]);
    (await router.exec(id, { args: ["y"], env: [] })).kill();
    (await router.attach(id)).kill();
  }
  await router.copyIn("a", "/x", nothing());
  await router.copyOut("a", "/x");
  expect((await router.usage()).map(({ id }) => id).toSorted()).toEqual(["a", "b"]);
  for (const id of ["a", "b"]) await router.signal(id, 9);
  expect(ended.map(({ id }) => id).toSorted()).toEqual(["a", "b"]);
  stop();
  for (const id of ["a", "b", "a"]) await router.remove(id);
  expect(await router.list()).toEqual([]);
});

test("an unknown container fails with no-such-container", async () => {
  await expect(open().start("none")).rejects.toMatchObject({ info: { code: "no-such-container" } });
});

async function* nothing(): AsyncGenerator<Uint8Array> {}

test("a field or an operation that the table lists is refused, also after an agent restart", async () => {
  const first = open();
  await expect(first.create({ ...spec("a", "runsc"), machineNamespaces: ["pid"] })).rejects.toThrow(
    "the runsc runtime does not support pid: host",
  );
  await first.create(spec("b", "process"));
  for (const router of [first, open()])
    await expect(router.copyOut("b", "/etc")).rejects.toMatchObject({
      info: { code: "unsupported", detail: "the process runtime does not support copying files" },
    });
});
