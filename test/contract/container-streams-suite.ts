/** Contract tests for attach, copy and resource usage, for every container runtime. */
import { afterEach, beforeEach, describe, expect } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { ExecSession } from "../../src/model/container/exec.ts";
import type { ContainerRuntime, ContainerSpec } from "../../src/ports/container-runtime.ts";
import { waitFor } from "../wait-for.ts";
import { backgroundCleanup } from "./background-cleanup.ts";
import { rejection } from "./runtime-rejection.ts";
import { runtimeTest } from "./runtime-test.ts";
import type { RuntimeHarness, SuiteProgram } from "./container-runtime-suite.ts";
import { hasOperation, supports, type RuntimeKind } from "../../src/model/runtimes/runtime-table.ts";

const killSignal = 9;

export function runContainerStreamsSuite(
  name: string,
  setup: () => Promise<RuntimeHarness>,
  /** The row of the table of runtimes that decides which tests apply. */
  kind: RuntimeKind = "runc",
): void {
  const test = runtimeTest(name);
  const attachTest = test.if(hasOperation(kind, "attach"));
  const inputTest = test.if(hasOperation(kind, "attach") && supports(kind, "stdin"));
  describe(`container streams contract: ${name}`, () => {
    let harness: RuntimeHarness;
    let runtime: ContainerRuntime;
    beforeEach(async () => {
      harness = await setup();
      runtime = harness.runtime;
    });
    const cleanUp = backgroundCleanup();
    afterEach(() => cleanUp(() => harness.dispose()));

    const run = async (id: string, program: SuiteProgram, changes: Partial<ContainerSpec> = {}) => {
      await runtime.create({
        id,
        labels: { promise: "g/1" },
        layers: harness.layers,
        args: harness.argsOf(program),
        env: ["PATH=/bin:/usr/bin:/sbin:/usr/sbin"],
        workingDirectory: "/",
        user: "",
        hostname: "suite",
        cpuMillis: 0,
        memoryBytes: 0,
        ...changes,
      });
      await runtime.start(id);
      await waitFor(`${id} runs`, async () =>
        (await runtime.list()).find((status) => status.id === id && status.phase === "running"),
      );
    };

    inputTest("attach forwards input and output, and detaching leaves the program running", async () => {
      await run("a-0", { kind: "cat" }, { stdin: true });
      const first = await runtime.attach("a-0");
      await first.write(Buffer.from("over there\n"));
      expect(await read(first, 11)).toBe("over there\n");
      first.kill();
      await expect(first.exitCode).rejects.toThrow("before the program had exited");
      expect((await runtime.list())[0]?.phase).toBe("running");
      const second = await runtime.attach("a-0");
      await second.write(Buffer.from("and back\n"));
      expect(await read(second, 9)).toBe("and back\n");
      second.kill();
    });

    inputTest("with hasOneCaller, the end of the input reaches a running program", async () => {
      await run("a-1", { kind: "cat" }, { stdin: true, hasOneCaller: true });
      const session = await runtime.attach("a-1");
      await session.write(Buffer.from("last\n"));
      await session.closeInput();
      expect(await read(session, Infinity)).toBe("last\n");
      expect(await session.exitCode).toBe(0);
    });

    attachTest("an attached session ends when the program exits, and returns its exit code", async () => {
      await run("b-0", { kind: "wait" });
      const session = await runtime.attach("b-0");
      await runtime.signal("b-0", killSignal);
      for await (const _chunk of session.output);
      expect(await session.exitCode).toBe(137);
    });

    attachTest("attach fails unless the container is running", async () => {
      expect((await rejection(runtime.attach("c-0"))).info.code).toBe("no-such-container");
      await run("c-1", { kind: "wait" });
      await runtime.signal("c-1", killSignal);
      await waitFor("c-1 has exited", async () =>
        (await runtime.list()).find(({ phase }) => phase === "exited"),
      );
      expect((await rejection(runtime.attach("c-1"))).info.code).toBe("not-running");
    });

    test("usage is reported only for running containers", async () => {
      await run("d-0", { kind: "wait" }, { memoryBytes: 64 * 1024 * 1024 });
      await run("d-1", { kind: "wait" });
      await runtime.signal("d-1", killSignal);
      const usages = await waitFor("only one container reports usage", async () => {
        const now = await runtime.usage();
        return now.length === 1 ? now : undefined;
      });
      const usage = defined(usages[0], "the usage of d-0");
      expect(usage.id).toBe("d-0");
      expect(usage.labels).toEqual({ promise: "g/1" });
      expect(usage.memoryLimitBytes).toBe(64 * 1024 * 1024);
      expect(usage.pids).toBeGreaterThan(0);
      expect(usage.atMs).toBeGreaterThanOrEqual(0);
      for (const id of ["d-0", "d-9"])
        expect(await runtime.limitCounts(id)).toEqual({ oomKills: 0, refusedForks: 0 });
    });

    test("logs can be limited to lines since a given time", async () => {
      const linesSince = async (id: string, sinceMs: number): Promise<number> => {
        let count = 0;
        const signal = new AbortController().signal;
        for await (const _line of runtime.logs(id, { follow: false, sinceMs, signal })) count += 1;
        return count;
      };
      await run("e-0", { kind: "print", lines: ["one", "two"], errors: [] });
      await waitFor("both lines", async () => ((await linesSince("e-0", 0)) === 2 ? true : undefined));
      expect(await linesSince("e-0", Date.now() + 60_000)).toBe(0);
    });

    inputTest(
      "logs without follow return only the existing lines, even while the program keeps writing",
      async () => {
        await run("i-0", { kind: "cat" }, { stdin: true });
        const session = await runtime.attach("i-0");
        const say = async (text: string): Promise<void> => {
          await session.write(Buffer.from(`${text}\n`));
          await waitFor(`${text} in the log`, async () =>
            (await textsOf({})).includes(text) ? true : undefined,
          );
        };
        const textsOf = async (
          range: { readonly tail?: number },
          meanwhile?: () => Promise<void>,
        ): Promise<readonly string[]> => {
          const texts: string[] = [];
          const signal = new AbortController().signal;
          for await (const { text } of runtime.logs("i-0", { ...range, follow: false, signal })) {
            if (texts.length === 0) await meanwhile?.();
            texts.push(text);
          }
          return texts;
        };
        for (const text of ["one", "two", "three"]) await say(text);
        expect(await textsOf({ tail: 2 }, () => say("four"))).toEqual(["two", "three"]);
        expect(await textsOf({}, () => say("five"))).toEqual(["one", "two", "three", "four"]);
        session.kill();
      },
    );

    if (!hasOperation(kind, "copy")) {
      test("copying fails when containers have no root filesystem", async () => {
        await run("f-0", { kind: "wait" });
        expect((await rejection(runtime.copyOut("f-0", "/etc/passwd"))).info.code).toBe("bad-path");
        expect((await rejection(runtime.copyIn("f-0", "/tmp", nothing()))).info.code).toBe("bad-path");
        expect((await rejection(runtime.copyOut("f-1", "/etc/passwd"))).info.code).toBe("no-such-container");
      });
      return;
    }

    test("a file that is copied in can be copied out", async () => {
      await run("g-0", { kind: "wait" });
      const archive = await new Bun.Archive({ "note.txt": "what it says\n" }).bytes();
      await runtime.copyIn("g-0", "/note.txt", pieces(archive));
      const out = await new Bun.Archive(await gather(await runtime.copyOut("g-0", "/note.txt"))).files();
      expect(await out.get("note.txt")?.text()).toBe("what it says\n");
    });

    test("copying a missing path fails with an error that names it", async () => {
      await run("h-0", { kind: "wait" });
      const error = await rejection(runtime.copyOut("h-0", "/no/such/file"));
      expect(error.info.code).toBe("bad-path");
      expect(error.message).toContain("/no/such/file");
      expect((await rejection(runtime.copyOut("h-1", "/etc"))).info.code).toBe("no-such-container");
    });
  });
}

async function read(session: ExecSession, bytes: number): Promise<string> {
  const output = session.output[Symbol.asyncIterator]();
  let text = "";
  while (text.length < bytes) {
    const next = await output.next();
    if (next.done === true) break;
    text += new TextDecoder().decode(next.value.data);
  }
  return text;
}

export async function gather(source: AsyncIterable<Uint8Array>): Promise<Uint8Array<ArrayBuffer>> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of source) chunks.push(chunk.slice());
  return new Uint8Array(Buffer.concat(chunks));
}

/** Yields the bytes in chunks that are not aligned to tar blocks. */
export async function* pieces(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  for (let start = 0; start < bytes.length; start += 700) yield bytes.subarray(start, start + 700);
}

async function* nothing(): AsyncGenerator<Uint8Array> {}
