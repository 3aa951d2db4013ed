import { expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { canRun, containerPrograms, ociPrograms } from "./machine-needs.ts";
import { makeOciRig } from "./oci-rig.ts";

async function until(holds: () => boolean | Promise<boolean>): Promise<void> {
  for (const end = performance.now() + 30_000; !(await holds()); await Bun.sleep(10))
    if (performance.now() > end) throw new Error(`timed out: ${holds}`);
}

for (const program of ociPrograms().filter((name) => name !== "runsc"))
  test.if(canRun("shared PID namespaces", [...containerPrograms, program, "catatonit"]))(
    `${program}: a shared PID namespace outlives a container and the agent, and leaves no process`,
    async () => {
      const rig = makeOciRig({ runtimePaths: [program] });
      const containers = join(rig.options.root, "containers");
      const exited: string[] = [];
      let runtime = rig.open();
      async function run(id: string, script: string): Promise<void> {
        await runtime.create({ ...rig.spec(id, ["sh", "-c", script]), pidSandbox: "web" });
        await runtime.start(id);
      }
      async function processes(id: string): Promise<string> {
        const { output } = await runtime.exec(id, {
          args: ["busybox", "ps", "-o", "args"],
          env: [],
          hasInput: false,
        });
        const text = Buffer.concat(await Array.fromAsync(output, ({ data }) => data)).toString();
        return text
          .split("\n")
          .slice(1)
          .filter((line) => /\S/.test(line) && !line.includes("ps -o"))
          .join();
      }
      try {
        await run("first", "sleep 601 & exec sleep 602");
        await runtime.close();
        runtime = rig.open();
        runtime.watch(({ id }) => exited.push(id));
        await run("second", "exec sleep 603");
        await until(async () => (await processes("second")).includes("sleep 601"));
        expect((await runtime.list()).map(({ id }) => id).sort()).toEqual(["first", "second"]);

        await runtime.signal("first", 15);
        await until(async () => (await processes("second")) === "/dev/pause -P,sleep 603");
        await runtime.remove("first");
        expect(await processes("second")).toBe("/dev/pause -P,sleep 603");

        process.kill(Number(readFileSync(join(containers, "pause.web/pid"), "utf8")), "SIGKILL");
        await until(() => exited.includes("second"));
        await run("third", "true");
        await until(() => exited.includes("third") && readdirSync(containers).length === 2);
        expect(exited).toEqual(["first", "second", "third"]);
      } finally {
        await runtime.close();
        await rig.dispose();
      }
    },
    120_000,
  );

test.if(canRun("users and exit messages", containerPrograms))(
  "nonRoot refuses root, and another user writes an exit message despite a read-only root",
  async () => {
    const rig = makeOciRig();
    const runtime = rig.open();
    const script = "busybox id -G >/message; busybox yes | busybox head -n 9000 >>/message";
    const spec = { ...rig.spec("app", ["sh", "-c", script]), nonRoot: true, readOnlyRoot: true } as const;
    try {
      await expect(runtime.create(spec)).rejects.toThrow("must not run as root");
      await runtime.create({ ...spec, user: "7", group: "8", exitMessageFile: "/message" });
      await runtime.start("app");
      await until(async () => (await runtime.list())[0]?.phase === "exited");
      expect((await runtime.list())[0]?.exitMessage).toBe(`8\n${"y\n".repeat(511)}`);
    } finally {
      await runtime.close();
      await rig.dispose();
    }
  },
  120_000,
);
