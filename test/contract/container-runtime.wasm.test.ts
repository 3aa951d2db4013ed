import { constants } from "node:os";
import { canRun, containerPrograms } from "../integration/machine-needs.ts";
import { buildModule, wasmTools } from "../wasm/programs.ts";
import { makeWasmRig } from "../wasm/wasm-rig.ts";
import {
  runContainerRuntimeSuite,
  type RuntimeHarness,
  type SuiteProgram,
} from "./container-runtime-suite.ts";
import { runContainerSleepSuite } from "./container-sleep-suite.ts";
import { runContainerStreamsSuite } from "./container-streams-suite.ts";

const tool = "/tool.wasm";
let module: Uint8Array | undefined;

function argsOf(program: SuiteProgram): readonly string[] {
  const each = (command: string, lines: readonly string[]) => lines.flatMap((line) => [command, line]);
  switch (program.kind) {
    case "wait":
    case "ignore-term":
      return [tool, "wait"];
    case "exit":
      return [tool, "exit", String(program.code)];
    case "print":
      return [tool, ...each("print", program.lines), ...each("error", program.errors), "wait"];
    // WASI has no child processes.
    case "leave-child":
    case "print-and-exit":
      return [tool, ...each("print", program.lines)];
    case "cat":
      return [tool, "cat"];
    case "missing":
      return ["/no/such/program"];
  }
}

async function setup(): Promise<RuntimeHarness> {
  const rig = makeWasmRig({ [tool]: (module ??= buildModule("tool.c")) });
  let runtime = rig.open();
  return {
    runtime,
    argsOf,
    layers: [rig.layer],
    fileOf: async (present, id, path) => {
      const { output } = await present.exec(id, { args: [tool, "read", path], env: [] });
      return Buffer.concat((await Array.fromAsync(output)).map(({ data }) => data)).toString();
    },
    // WASI has no signal handlers, so a stopped runner stands in for a program that ignores SIGTERM.
    ignoresTerm: (id) => runtime.signal(id, constants.signals.SIGSTOP),
    reopen: async () => {
      await runtime.close();
      return (runtime = rig.open());
    },
    dispose: () => runtime.close().then(() => rig.dispose()),
  };
}

if (canRun("container runtime contract: wasm", [...containerPrograms, ...wasmTools])) {
  runContainerRuntimeSuite("wasm", setup, "wasm");
  runContainerSleepSuite("wasm", setup, "wasm");
  runContainerStreamsSuite("wasm", setup, "wasm");
}
