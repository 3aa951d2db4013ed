import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../muster-client.ts";
import { parseHook, runHook, type HookCall, type HookResult } from "./hook.ts";

const node = await createMemoryNode();
const client = new MusterClient(node.socketPath);
afterAll(() => node.close());

async function call(name: string, flags: string, given: Partial<HookCall>): Promise<HookResult> {
  expect(await node.muster(`run --name ${name} --replicas 0 ${flags} web`)).toMatchObject({ code: 0 });
  const defaults = { args: [], timeoutMs: Infinity, signal: new AbortController().signal };
  try {
    return await runHook(client, { namespace: "default", name }, { ...defaults, ...given });
  } finally {
    await waitFor("the run's deletion", async () => !(await node.muster("ps")).out.includes("-run-"));
  }
}

// A lab tests standard input.
test("a hook gets its arguments, and returns its exit code and output", async () => {
  const result = await call("echo", "--entrypoint fatal", { args: ["1"] });
  expect(result).toEqual({ exitCode: 1, stdout: "", stderr: expect.stringContaining("FATAL") });
});

test("a hook runs although its limits exceed the free capacity", async () => {
  expect(await call("big", "--memory 900Gi --entrypoint exit", { args: ["0"] })).toMatchObject({
    exitCode: 0,
  });
});

test("a hook with a secret gets it from its deployment", async () => {
  await node.muster("secret set token", "abc");
  await Bun.write(`${node.directory}/key`, "a key");
  const flags = `--env-from TOKEN=token --secret ${node.directory}/key:/key --entrypoint exit`;
  expect(await call("secrets", flags, { args: ["0"] })).toMatchObject({ exitCode: 0 });
});

test.each([
  ["hangs", "/deaf", { timeoutMs: 500 }, "has not finished after"],
  ["is-cancelled", "/deaf", { signal: AbortSignal.abort() }, "stopped waiting"],
  ["floods", "flood", { args: ["2000000"] }, "more than 1 MiB"],
  ["is-missing", "nothing", {}, "could not be started"],
])("a hook that %s fails and is deleted", async (name, program, given, message) => {
  expect(await call(name, `--entrypoint ${program}`, given).catch(String)).toContain(message);
});

test("a hook's name may have a namespace", () => {
  expect(parseHook("cloud", "muster")).toEqual({ namespace: "muster", name: "cloud" });
  expect(parseHook("ops/cloud", "muster")).toEqual({ namespace: "ops", name: "cloud" });
  for (const text of ["", "/a", "a/b/c", "a b"]) expect(parseHook(text, "muster")).toBeUndefined();
});
