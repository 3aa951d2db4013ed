/**
 * Contract tests for every container runtime, fake or real. An adapter's test file only passes a setup
 * function to `runContainerRuntimeSuite`.
 */
import { afterEach, beforeEach, describe, expect } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { ExecSession } from "../../src/model/container/exec.ts";
import {
  RuntimeError,
  type ContainerRuntime,
  type ContainerSpec,
  type ContainerStatus,
} from "../../src/ports/container-runtime.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { backgroundCleanup } from "./background-cleanup.ts";
import { rejection } from "./runtime-rejection.ts";
import { runtimeTest } from "./runtime-test.ts";
import { hasOperation, supports, type RuntimeKind } from "../../src/model/runtimes/runtime-table.ts";

/** The behaviour of a test container or exec process. Each harness translates it into arguments. */
export type SuiteProgram =
  /** Runs until signalled. On SIGTERM it exits immediately with code 143. */
  | { readonly kind: "wait" }
  /** Runs until SIGKILL. */
  | { readonly kind: "ignore-term" }
  | { readonly kind: "exit"; readonly code: number }
  /** Prints `lines` to stdout and `errors` to stderr, then keeps running. */
  | {
      readonly kind: "print";
      readonly lines: readonly string[];
      readonly errors: readonly string[];
    }
  /** Prints the lines and exits with code 0. */
  | { readonly kind: "print-and-exit"; readonly lines: readonly string[] }
  /** Prints the lines and exits, leaving a child process that keeps the output open. */
  | { readonly kind: "leave-child"; readonly lines: readonly string[] }
  /** Copies stdin to stdout until EOF, then exits with code 0. */
  | { readonly kind: "cat" }
  /** An executable that does not exist in the image. */
  | { readonly kind: "missing" };

export interface RuntimeHarness {
  readonly runtime: ContainerRuntime;
  argsOf(program: SuiteProgram): readonly string[];
  /** Resolves once the program ignores SIGTERM. Needed for runtimes where a signal could arrive earlier. */
  ignoresTerm?(id: string): Promise<void>;
  /** Reads a declared file as the running program sees it. Undefined for a runtime without files. */
  fileOf?(runtime: ContainerRuntime, id: string, path: string): Promise<string | undefined>;
  /** Unpacked layers that contain the executables used by `argsOf`. */
  readonly layers: readonly string[];
  /**
   * Simulates an agent restart after a crash: opens a new runtime over the same containers. The old runtime
   * must not be used afterwards.
   */
  reopen(): Promise<ContainerRuntime>;
  /** Removes everything that the test created. */
  dispose(): Promise<void>;
}

/** Returns the arguments for an image with a busybox shell at /bin/sh. */
export function shellArgs(program: SuiteProgram): readonly string[] {
  const quote = (line: string): string => `'${line.replaceAll("'", `'\\''`)}'`;
  const print = (lines: readonly string[], suffix: string): string =>
    lines.map((line) => `echo ${quote(line)}${suffix};`).join(" ");
  const sh = (script: string): readonly string[] => ["/bin/sh", "-c", script];
  const trap = "trap 'exit 143' TERM;";
  const wait = "while :; do sleep 1000 & wait $!; done";
  switch (program.kind) {
    case "wait":
      return sh(`${trap} ${wait}`);
    case "ignore-term":
      // An ignored signal stays ignored across exec. Without exec, a child would outlive the shell and keep
      // its output open.
      return sh("trap '' TERM; echo ignoring; exec sleep 1000");
    case "exit":
      return sh(`exit ${program.code}`);
    case "print":
      return sh(`${trap} ${print(program.lines, "")} ${print(program.errors, " >&2")} ${wait}`);
    case "print-and-exit":
      return sh(`${print(program.lines, "")} exit 0`);
    case "leave-child":
      return sh(`sleep 1000 & ${print(program.lines, "")} exit 0`);
    case "cat":
      return sh("exec cat");
    case "missing":
      return ["/no/such/program"];
  }
}

const terminateSignal = 15;
const killSignal = 9;

export function runContainerRuntimeSuite(
  name: string,
  setup: () => Promise<RuntimeHarness>,
  /** The row of the table of runtimes that decides which tests apply. */
  kind: RuntimeKind = "runc",
): void {
  const test = runtimeTest(name);
  describe(`container runtime contract: ${name}`, () => {
    let harness: RuntimeHarness;
    let runtime: ContainerRuntime;

    beforeEach(async () => {
      harness = await setup();
      runtime = harness.runtime;
    });
    const cleanUp = backgroundCleanup();
    afterEach(() => cleanUp(() => harness.dispose()));

    const spec = (
      id: string,
      program: SuiteProgram,
      labels: Readonly<Record<string, string>> = {},
    ): ContainerSpec => ({
      id,
      labels,
      layers: harness.layers,
      args: harness.argsOf(program),
      env: ["PATH=/bin:/usr/bin:/sbin:/usr/sbin"],
      workingDirectory: "/",
      user: "",
      hostname: "suite",
      cpuMillis: 0,
      memoryBytes: 0,
    });
    const run = async (id: string, program: SuiteProgram): Promise<void> => {
      await runtime.create(spec(id, program));
      await runtime.start(id);
    };
    const statusOf = async (id: string): Promise<ContainerStatus | undefined> =>
      (await runtime.list()).find((status) => status.id === id);
    const phase = (id: string, wanted: ContainerStatus["phase"]) =>
      waitFor(`${id} ${wanted}`, async () => {
        const status = await statusOf(id);
        return status?.phase === wanted ? status : undefined;
      });

    test("a new runtime lists no containers", async () => {
      expect(await runtime.list()).toEqual([]);
    });

    test("a container can be created, started, stopped by a signal and removed", async () => {
      const program = { kind: "print", lines: ["here"], errors: [] } as const;
      await runtime.create(spec("a-0", program, { promise: "g/1" }));
      const created = defined(await statusOf("a-0"), "the new container");
      expect(created.phase).toBe("created");
      expect(created.labels).toEqual({ promise: "g/1" });
      await runtime.start("a-0");
      const running = await phase("a-0", "running");
      expect(running.exitCode).toBeUndefined();
      // A signal that arrives before the program has started kills runc instead, with a different exit code.
      await waitFor("the program's first output", async () => {
        for await (const { text } of runtime.logs("a-0", {
          follow: false,
          signal: new AbortController().signal,
        }))
          return text;
        return undefined;
      });
      // On a real machine, a signal is lost if it arrives before the program installs its handler.
      const ended = await waitFor("a-0 has exited", async () => {
        await runtime.signal("a-0", terminateSignal);
        const status = await statusOf("a-0");
        return status?.phase === "exited" ? status : undefined;
      });
      expect(ended.exitCode).toBe(supports(kind, "stopSignal") ? 143 : 137);
      await runtime.remove("a-0");
      expect(await runtime.list()).toEqual([]);
    });

    if (hasOperation(kind, "rewrite"))
      test("rewrite updates only the given file in a running container, also after an agent restart", async () => {
        const plain = { path: "/plain", content: "a long first text", mode: 0o444 };
        const secret = { path: "/secret", content: "short", mode: 0o400, secret: true } as const;
        const seen = async () => [
          await harness.fileOf?.(runtime, "r-0", plain.path),
          await harness.fileOf?.(runtime, "r-0", secret.path),
        ];
        await runtime.create({ ...spec("r-0", { kind: "wait" }), files: [plain, secret] });
        await runtime.rewrite("r-0", 0, { ...plain, content: "before the start" });
        await runtime.start("r-0");
        expect(await seen()).toEqual(["before the start", "short"]);
        await runtime.rewrite("r-0", 0, { ...plain, content: "less" });
        expect(await seen()).toEqual(["less", "short"]);
        runtime = await harness.reopen();
        await runtime.rewrite("r-0", 1, { ...secret, content: "a longer text, ä" });
        expect(await seen()).toEqual(["less", "a longer text, ä"]);
        expect(await rejection(runtime.rewrite("never-was", 0, plain))).toBeInstanceOf(RuntimeError);
      });

    test("every call is idempotent", async () => {
      const twice = spec("b-0", { kind: "wait" });
      await runtime.create(twice);
      await runtime.create(twice);
      await runtime.start("b-0");
      const pid = (await phase("b-0", "running")).pid;
      await runtime.start("b-0");
      await runtime.create(twice);
      expect((await phase("b-0", "running")).pid).toBe(pid);
      await runtime.signal("b-0", killSignal);
      expect((await phase("b-0", "exited")).exitCode).toBe(137);
      await runtime.signal("b-0", killSignal);
      await runtime.remove("b-0");
      await runtime.remove("b-0");
      await runtime.remove("never-was");
      expect(await runtime.list()).toEqual([]);
    });

    test("an exit code is reported to watchers and appears in the list", async () => {
      const seen: ContainerStatus[] = [];
      const stop = runtime.watch((status) => seen.push(status));
      await run("c-0", { kind: "exit", code: 7 });
      expect((await phase("c-0", "exited")).exitCode).toBe(7);
      const told = await waitFor("the exit is reported", async () =>
        seen.find((status) => status.id === "c-0"),
      );
      expect(told.phase).toBe("exited");
      expect(told.exitCode).toBe(7);
      stop();
      const before = seen.length;
      await run("c-1", { kind: "exit", code: 1 });
      await phase("c-1", "exited");
      expect(seen.filter((status) => status.id === "c-1")).toEqual([]);
      expect(seen.length).toBe(before);
    });

    test.if(supports(kind, "stopSignal"))("a program can ignore SIGTERM but not SIGKILL", async () => {
      await run("d-0", { kind: "ignore-term" });
      await harness.ignoresTerm?.("d-0");
      await runtime.signal("d-0", terminateSignal);
      expect((await statusOf("d-0"))?.phase).toBe("running");
      await runtime.signal("d-0", killSignal);
      expect((await phase("d-0", "exited")).exitCode).toBe(137);
    });

    test("removing a running container kills it", async () => {
      await run("e-0", { kind: "ignore-term" });
      await runtime.remove("e-0");
      expect(await runtime.list()).toEqual([]);
    });

    test("a created container that never ran can be removed", async () => {
      await runtime.create(spec("f-0", { kind: "wait" }));
      await runtime.remove("f-0");
      expect(await runtime.list()).toEqual([]);
    });

    test("starting an unknown container fails", async () => {
      const error = await rejection(runtime.start("g-0"));
      expect(error.info.code).toBe("no-such-container");
    });

    test("an executable missing from the image fails with bad-command, and nothing runs", async () => {
      const error = await rejection(run("h-0", { kind: "missing" }));
      expect(error.info.code).toBe("bad-command");
      expect((await statusOf("h-0"))?.phase).not.toBe("running");
      await runtime.remove("h-0");
      expect(await runtime.list()).toEqual([]);
    });

    test("a repeated start does not rerun an exited container", async () => {
      await run("i-0", { kind: "exit", code: 5 });
      await phase("i-0", "exited");
      await runtime.start("i-0").catch((error: unknown) => {
        expect(error).toBeInstanceOf(RuntimeError);
      });
      expect(await statusOf("i-0")).toMatchObject({
        phase: "exited",
        exitCode: 5,
      });
    });

    test("containers and their exit codes survive an agent restart", async () => {
      await runtime.create(spec("j-0", { kind: "wait" }, { promise: "g/9" }));
      await runtime.start("j-0");
      await run("j-1", { kind: "exit", code: 3 });
      await runtime.create(spec("j-2", { kind: "wait" }));
      const pid = (await phase("j-0", "running")).pid;
      runtime = await harness.reopen();
      const again = await phase("j-0", "running");
      expect(again.pid).toBe(pid);
      expect(again.labels).toEqual({ promise: "g/9" });
      expect((await phase("j-1", "exited")).exitCode).toBe(3);
      expect((await statusOf("j-2"))?.phase).toBe("created");
      await runtime.start("j-2");
      await phase("j-2", "running");
    });

    test("a restarted agent is notified when an adopted container exits", async () => {
      await run("k-0", { kind: "wait" });
      runtime = await harness.reopen();
      const seen: ContainerStatus[] = [];
      runtime.watch((status) => seen.push(status));
      await runtime.signal("k-0", killSignal);
      const told = await waitFor("the exit is reported", async () =>
        seen.find((status) => status.id === "k-0"),
      );
      expect(told).toMatchObject({ phase: "exited", exitCode: 137 });
    });

    test("different containers can be handled concurrently", async () => {
      const ids = Array.from({ length: isLong ? 6 : 3 }, (_, i) => `l-${i}`);
      await Promise.all(ids.map((id) => run(id, { kind: "wait" })));
      await Promise.all(ids.map((id) => phase(id, "running")));
      expect(new Set((await runtime.list()).map((s) => s.id)).size).toBe(ids.length);
      await Promise.all(ids.map((id) => runtime.remove(id)));
      expect(await runtime.list()).toEqual([]);
    });

    describe("logs", () => {
      const read = async (id: string, tail?: number): Promise<string[]> => {
        const lines: string[] = [];
        const options = { follow: false, signal: new AbortController().signal };
        const source = runtime.logs(id, tail === undefined ? options : { ...options, tail });
        for await (const line of source) lines.push(`${line.stream}: ${line.text}`);
        return lines;
      };

      test("stdout and stderr are kept after the container exits and the agent restarts", async () => {
        await run("m-0", {
          kind: "print",
          lines: ["one", "two"],
          errors: ["oh"],
        });
        const lines = await waitFor("three lines", async () => {
          const now = await read("m-0");
          return now.length === 3 ? now : undefined;
        });
        // A unikernel has one serial port.
        const errors = kind === "unikernel" ? "stdout" : "stderr";
        expect(lines.toSorted()).toEqual([`${errors}: oh`, "stdout: one", "stdout: two"]);
        await runtime.signal("m-0", killSignal);
        await phase("m-0", "exited");
        runtime = await harness.reopen();
        expect((await read("m-0")).length).toBe(3);
      });

      test("tail returns only the last lines", async () => {
        await run("n-0", {
          kind: "print-and-exit",
          lines: ["1", "2", "3", "4"],
        });
        await phase("n-0", "exited");
        await waitFor("all lines", async () => ((await read("n-0")).length === 4 ? true : undefined));
        expect(await read("n-0", 2)).toEqual(["stdout: 3", "stdout: 4"]);
      });

      test("a replacement container continues the log of the exited container, which is removed", async () => {
        await run("n-0", { kind: "print-and-exit", lines: ["why it ended"] });
        await phase("n-0", "exited");
        const next = spec("n-1", { kind: "print", lines: ["here again"], errors: [] });
        await runtime.create({ ...next, replaces: "n-0" });
        expect((await runtime.list()).map(({ id }) => id)).toEqual(["n-1"]);
        await runtime.start("n-1");
        await waitFor("both runs' lines", async () =>
          (await read("n-1")).join() === "stdout: why it ended,stdout: here again" ? true : undefined,
        );
      });

      test("a failed replacement leaves the exited container unchanged", async () => {
        await run("n-0", { kind: "print-and-exit", lines: ["why it ended"] });
        await phase("n-0", "exited");
        const unfit = { ...spec("n-1", { kind: "wait" }), user: "nobody knows", replaces: "n-0" };
        const isRefused = await runtime.create(unfit).then(
          () => false,
          () => true,
        );
        if (isRefused) expect(await read("n-0")).toEqual(["stdout: why it ended"]);
        else expect(await statusOf("n-0")).toBeUndefined();
      });

      test("following stops when the abort signal fires", async () => {
        await run("o-0", { kind: "print", lines: ["hello"], errors: [] });
        const abort = new AbortController();
        const lines: string[] = [];
        for await (const line of runtime.logs("o-0", {
          follow: true,
          signal: abort.signal,
        })) {
          expect(line.atMs).toBeGreaterThan(0);
          lines.push(line.text);
          abort.abort();
        }
        expect(lines).toEqual(["hello"]);
      });

      test("following stops when the container is removed", async () => {
        await run("p-0", { kind: "print", lines: ["bye"], errors: [] });
        const lines: string[] = [];
        for await (const line of runtime.logs("p-0", {
          follow: true,
          signal: new AbortController().signal,
        })) {
          lines.push(line.text);
          await runtime.remove("p-0");
        }
        expect(lines).toEqual(["bye"]);
      });
    });

    describe.if(hasOperation(kind, "exec"))("exec", () => {
      const exec = (id: string, program: SuiteProgram): Promise<ExecSession> =>
        runtime.exec(id, { args: harness.argsOf(program), env: [] });
      const outputOf = async (session: ExecSession): Promise<string> => {
        const decoder = new TextDecoder();
        let text = "";
        for await (const chunk of session.output) text += decoder.decode(chunk.data, { stream: true });
        return text;
      };

      test("returns the output and exit code", async () => {
        await run("q-0", { kind: "wait" });
        const printing = await exec("q-0", {
          kind: "print-and-exit",
          lines: ["from inside"],
        });
        expect(await outputOf(printing)).toBe("from inside\n");
        expect(await printing.exitCode).toBe(0);
        const failing = await exec("q-0", { kind: "exit", code: 9 });
        expect(await outputOf(failing)).toBe("");
        expect(await failing.exitCode).toBe(9);
        expect((await statusOf("q-0"))?.phase).toBe("running");
      });

      test("a leftover child process does not keep the session open, and no earlier output is lost", async () => {
        await run("v-0", { kind: "wait" });
        const lines = Array.from({ length: 5_000 }, (_, at) => `line ${at}`);
        const session = await exec("v-0", { kind: "leave-child", lines });
        expect(await outputOf(session)).toBe(`${lines.join("\n")}\n`);
        expect(await session.exitCode).toBe(0);
        expect((await statusOf("v-0"))?.phase).toBe("running");
      });

      test("input reaches the process", async () => {
        await run("r-0", { kind: "wait" });
        const session = await exec("r-0", { kind: "cat" });
        await session.write(new TextEncoder().encode("over there\n"));
        await session.closeInput();
        expect(await outputOf(session)).toBe("over there\n");
        expect(await session.exitCode).toBe(0);
      });

      test("kill stops the process, not the container", async () => {
        await run("s-0", { kind: "wait" });
        const session = await exec("s-0", { kind: "ignore-term" });
        session.kill();
        await outputOf(session);
        expect(await session.exitCode).toBe(137);
        session.kill();
        expect((await statusOf("s-0"))?.phase).toBe("running");
      });

      test("a missing executable exits with 127 and prints an error", async () => {
        await run("u-0", { kind: "wait" });
        const session = await exec("u-0", { kind: "missing" });
        expect(await outputOf(session)).toMatch(/not found|no such|ENOENT/i);
        expect(await session.exitCode).toBe(127);
        session.kill();
        expect((await statusOf("u-0"))?.phase).toBe("running");
      });

      test("fails unless the container is running", async () => {
        const missing = await rejection(exec("t-0", { kind: "cat" }));
        expect(missing.info.code).toBe("no-such-container");
        await run("t-1", { kind: "exit", code: 0 });
        await phase("t-1", "exited");
        const ended = await rejection(exec("t-1", { kind: "cat" }));
        expect(ended.info.code).toBe("not-running");
      });
    });
  });
}
